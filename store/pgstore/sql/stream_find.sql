-- Reads a stream by name, without a lock. As with streams.sql, the caller derives StreamInfo.ID from id and created_at.
--
-- Not every program calls EnsureSchema or Ping, so the last condition makes the statement fail on a schema that lacks
-- migration 34. It names a column of that migration without needing a privilege on its table. The other statements with
-- which a call can begin have the same condition (TestOldSchemaIsRefused).
-- Callers: EnsureStream and findStream in streams.go.

SELECT s.id, s.partitions, s.config, s.created_at FROM {streams} s WHERE s.name = $1::text AND (NULL::{ledgers}).token IS NULL
