-- Saves time marks (store.TimeMark), except for blocks that extend past the end of the log. The commit can be
-- asynchronous, because a lost mark is simply measured again. ORDER BY prevents deadlocks between processes that save
-- the same marks.
-- Callers: SaveMarks in search.go.

INSERT INTO {time_marks} (stream_id, partition, first, last, oldest, newest)
SELECT $1::bigint, m.partition, m.first, m.last, m.oldest, m.newest
FROM unnest($2::integer[], $3::bigint[], $4::bigint[], $5::bigint[], $6::bigint[]) AS m(partition, first, last, oldest, newest)
WHERE m.last <= (SELECT p.last_sequence FROM {find_partition}($1::bigint, m.partition) p)
ORDER BY m.partition, m.last, m.first
ON CONFLICT (stream_id, partition, last, first) DO UPDATE SET oldest = excluded.oldest, newest = excluded.newest
