-- Reads a stream by name, without a lock. As with streams.sql, the caller derives StreamInfo.ID from id and created_at.
-- Callers: EnsureStream and findStream in streams.go.

SELECT s.id, s.partitions, s.config, s.created_at FROM {streams} s WHERE s.name = $1::text
