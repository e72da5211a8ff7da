-- Returns a lockHolder for every other transaction that has locked one of the tables or views in $1, oldest first. A
-- migration that couldn't get its locks logs these transactions, and retries once one of them has ended.
-- Callers: readLockHolders in schema_change.go.

SELECT l.virtualtransaction,
       concat_ws(' ', coalesce('session ' || l.pid, 'a prepared transaction'),
                 'of ' || coalesce(nullif(a.application_name, ''), a.usename, a.backend_type),
                 'with a lock on ' || string_agg(DISTINCT c.relname, ', '))
FROM pg_locks l
JOIN pg_class c ON c.oid = l.relation
LEFT JOIN pg_stat_activity a ON a.pid = l.pid
WHERE l.granted AND l.pid IS DISTINCT FROM pg_backend_pid()
  AND l.database = (SELECT d.oid FROM pg_database d WHERE d.datname = current_database())
  AND c.oid IN (SELECT to_regclass(name) FROM unnest($1::text[]) name)
GROUP BY l.virtualtransaction, l.pid, a.application_name, a.usename, a.backend_type, a.xact_start
ORDER BY a.xact_start
