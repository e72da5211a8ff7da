-- Returns the stored time marks (store.TimeMark) of the given blocks. A block without a mark has no row, and the search
-- measures it with time_marks_measure.sql, which must have the same parameters and columns.
-- Callers: ReadMarks in search.go.

SELECT b.partition, b.first, b.last, m.oldest, m.newest
FROM unnest($2::integer[], $3::bigint[], $4::bigint[]) AS b(partition, first, last)
CROSS JOIN LATERAL (
    SELECT m.oldest, m.newest FROM {time_marks} m
    WHERE m.stream_id = $1::bigint AND m.partition = b.partition AND m.last = b.last AND m.first = b.first
    OFFSET 0
) m
