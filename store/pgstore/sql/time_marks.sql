-- OFFSET 0 makes it one lookup for each block, whatever the statistics say.
SELECT b.partition, b.first, b.last, m.oldest, m.newest
FROM unnest($2::integer[], $3::bigint[], $4::bigint[]) AS b(partition, first, last)
CROSS JOIN LATERAL (
    SELECT m.oldest, m.newest FROM {time_marks} m
    WHERE m.stream_id = $1::bigint AND m.partition = b.partition AND m.last = b.last AND m.first = b.first
    OFFSET 0
) m
