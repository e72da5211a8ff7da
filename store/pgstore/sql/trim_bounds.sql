-- Returns a stream's config and the bounds of each partition, from which Trim decides what to remove. It must follow
-- trim_lock.sql. The caller expects one row per partition in order, and none for a deleted stream.
--
-- The last condition fails on a schema that lacks migration 34, as in stream_find.sql, even if the stream was cached
-- before an old backup was restored. A trim would otherwise delete the events that unconverted groups still need.
-- Callers: queueTrimState in trim.go.

SELECT s.config, p.first, p.high
FROM {streams} s CROSS JOIN generate_series(0, s.partitions - 1) AS n
CROSS JOIN LATERAL {find_partition}(s.id, n) AS p(first, high)
WHERE s.id = $1::bigint AND s.name = $2::text AND (NULL::{ledgers}).token IS NULL
ORDER BY n
