-- $1 is the index, and $2 its table. An index is invalid while it is built, and after that has failed. Who builds it holds this lock.
SELECT CASE WHEN i.indisvalid THEN 'valid'
            WHEN i.indexrelid IS NULL THEN 'missing'
            WHEN pg_has_role(t.relowner, 'USAGE') AND NOT EXISTS (
                SELECT FROM pg_locks l WHERE l.relation = t.oid AND l.mode = 'ShareUpdateExclusiveLock'
                  AND l.database = (SELECT d.oid FROM pg_database d WHERE d.datname = current_database())) THEN 'abandoned'
            ELSE 'left to others' END
FROM pg_class t LEFT JOIN pg_index i ON i.indexrelid = to_regclass($1::text)
WHERE t.oid = $2::text::regclass
