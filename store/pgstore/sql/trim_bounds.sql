-- Returns a stream's config and the bounds of each partition, from which Trim decides what to remove. It must follow
-- trim_lock.sql. The caller expects one row per partition in order, and none for a deleted stream.
-- Callers: queueTrimState in trim.go.

SELECT s.config, p.first, p.high
FROM {streams} s JOIN {partitions} p ON p.stream_id = s.id
WHERE s.id = $1::bigint AND s.name = $2::text
ORDER BY p.partition
