-- Reads a stream by its name, without a lock. No row means that it does not exist. The process caches the result, and
-- makes StreamInfo.ID from id and created_at, as it does for streams.sql.
-- Callers: EnsureStream and findStream in streams.go.

SELECT s.id, s.partitions, s.config, s.created_at FROM {streams} s WHERE s.name = $1::text
