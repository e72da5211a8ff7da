-- Tries to take the advisory lock $1, whose key includes the name of the schema. Earlier releases lock $2, which is the
-- same for all stores that differ only in their search_path. A shared lock on it keeps those releases out without
-- making the stores wait for each other.
-- Callers: tryLockSchema in schema_change.go.

SELECT CASE WHEN pg_try_advisory_xact_lock($1::bigint) THEN pg_try_advisory_xact_lock_shared($2::bigint) ELSE false END
