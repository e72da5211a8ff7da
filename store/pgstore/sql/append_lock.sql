-- Locks the partitions $2, which must be in ascending order, until the append commits, and returns their last
-- sequences. A missing row means that the stream was deleted. It searches the same way as find_partition.
-- Callers: append.go, append_scheduled.go, append_write.go.

SELECT p.partition, p.high
FROM unnest($2::integer[]) AS wanted(partition)
CROSS JOIN LATERAL (
    SELECT p.partition, p.high FROM {partitions} p
    WHERE p.stream_id = $1::bigint AND p.partition BETWEEN wanted.partition AND wanted.partition ORDER BY p.partition DESC LIMIT 1
    FOR UPDATE
) p
