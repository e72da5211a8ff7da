-- Computes the oldest and newest timestamp (store.TimeMark) of each block, with the same parameters and columns as
-- time_marks.sql. A block that extends past the end of the log is omitted, because a range that is too narrow would
-- hide events from searches. store.Block.CountsErased explains the 256.
-- Callers: MeasureMarks in search.go.

SELECT b.partition, b.first, b.last,
       coalesce((extract(epoch FROM t.oldest) * 1000000)::bigint, 9223372036854775807),
       coalesce((extract(epoch FROM t.newest) * 1000000)::bigint, -9223372036854775807 - 1)
FROM unnest($2::integer[], $3::bigint[], $4::bigint[]) AS b(partition, first, last)
CROSS JOIN LATERAL (
    SELECT min(e.ts) AS oldest, max(e.ts) AS newest
    FROM (
        SELECT e.ts FROM {events} e
        WHERE e.stream_id = $1::bigint AND e.partition = b.partition AND e.sequence BETWEEN b.first AND b.last
          AND (e.payload IS NOT NULL OR b.last - b.first + 1 >= 256)
        ORDER BY e.sequence LIMIT b.last - b.first + 1
    ) e
) t
WHERE b.last <= (SELECT p.last_sequence FROM {find_partition}($1::bigint, b.partition) p)
