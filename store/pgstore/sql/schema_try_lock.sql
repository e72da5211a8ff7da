-- Tries to take the advisory lock $1, whose key includes the name of the schema, so that stores that differ only in
-- their search_path don't wait for each other.
-- Callers: tryLockSchema in schema_change.go.

SELECT pg_try_advisory_xact_lock($1::bigint)
