-- Locks partitions until the append commits, so that their sequences have no gaps, and returns their last sequences. A
-- missing row means that the stream was deleted.
-- Callers: append.go, append_scheduled.go, append_write.go.

SELECT p.partition, p.high FROM {partitions} p
WHERE p.stream_id = $1::bigint AND p.partition = ANY ($2::integer[])
ORDER BY p.partition FOR UPDATE
