-- Returns a stream's config and the bounds of each partition, from which Trim decides what to remove. It must follow
-- trim_lock.sql. The caller expects one row per partition in order, and none for a deleted stream.
-- Callers: queueTrimState in trim.go.

SELECT s.config, p.first, p.high
FROM {streams} s CROSS JOIN generate_series(0, s.partitions - 1) AS n
CROSS JOIN LATERAL {find_partition}(s.id, n) AS p(first, high)
WHERE s.id = $1::bigint AND s.name = $2::text
ORDER BY n
