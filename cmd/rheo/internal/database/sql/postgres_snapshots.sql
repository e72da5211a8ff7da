-- A snapshot is old after 100,000 transactions, after $2 seconds, or after $1 seconds on a busy server. The first rule
-- needs no start time, which our role may not be allowed to see for other sessions.
SELECT s.holder, s.remedy
FROM (
    SELECT format('Session %s of %s', pid, coalesce(nullif(application_name, ''), usename)) AS holder,
           format('SELECT pg_terminate_backend(%s);', pid) AS remedy,
           greatest(age(backend_xmin), age(backend_xid)) AS transactions, clock_timestamp() - xact_start AS open
    FROM pg_stat_activity
    WHERE pid <> pg_backend_pid() AND usename IS NOT NULL AND (datname = current_database() OR datname IS NULL)
    UNION ALL
    SELECT format('The replication slot %s', slot_name), '', age(xmin), NULL FROM pg_replication_slots
    UNION ALL
    SELECT format('The prepared transaction %L', gid), '', age(transaction), clock_timestamp() - prepared
    FROM pg_prepared_xacts WHERE database = current_database()
) s
WHERE s.transactions >= 100000 OR s.transactions >= 1000 AND s.open >= make_interval(secs => $1)
   OR s.transactions >= 0 AND s.open >= make_interval(secs => $2)
ORDER BY s.transactions DESC LIMIT 5
