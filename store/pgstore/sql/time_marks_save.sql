-- Saves time marks (store.TimeMark), except for blocks beyond the end of the log. A lost mark is measured again, so the
-- commit is asynchronous. ORDER BY keeps two processes that save the same marks from deadlocking.
-- Callers: SaveMarks in search.go.

INSERT INTO {time_marks} (stream_id, partition, first, last, oldest, newest)
SELECT $1::bigint, m.partition, m.first, m.last, m.oldest, m.newest
FROM unnest($2::integer[], $3::bigint[], $4::bigint[], $5::bigint[], $6::bigint[]) AS m(partition, first, last, oldest, newest)
WHERE m.last <= (SELECT p.high FROM {partitions} p WHERE p.stream_id = $1::bigint AND p.partition = m.partition)
ORDER BY m.partition, m.last, m.first
ON CONFLICT (stream_id, partition, last, first) DO UPDATE SET oldest = excluded.oldest, newest = excluded.newest
