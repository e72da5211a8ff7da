-- Returns the document of a stream and the bounds of each partition, from which Trim decides what it may remove. It
-- must follow trim_lock.sql. The caller takes the nth row for the nth partition, and no row for a deleted stream.
-- Callers: queueTrimState in trim.go.

SELECT s.config, p.first, p.high
FROM {streams} s JOIN {partitions} p ON p.stream_id = s.id
WHERE s.id = $1::bigint AND s.name = $2::text
ORDER BY p.partition
