-- Returns the indexState of the payload index $1 on the table $2. An index is invalid both while it is being built and
-- after the build has failed, but only a running build holds the lock.
-- Callers: queryIndexState in schema_index.go.

SELECT CASE WHEN i.indisvalid THEN 'valid'
            WHEN i.indexrelid IS NULL THEN 'missing'
            WHEN pg_has_role(t.relowner, 'USAGE') AND NOT EXISTS (
                SELECT FROM pg_locks l WHERE l.relation = t.oid AND l.mode = 'ShareUpdateExclusiveLock'
                  AND l.database = (SELECT d.oid FROM pg_database d WHERE d.datname = current_database())) THEN 'abandoned'
            ELSE 'left to others' END
FROM pg_class t LEFT JOIN pg_index i ON i.indexrelid = to_regclass($1::text)
WHERE t.oid = $2::text::regclass
