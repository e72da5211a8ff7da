-- Like trim_await.sql, but a process that starts with an existing group does not wait.
SELECT pg_advisory_xact_lock_shared(s.tableoid::integer, s.id::integer) FROM {streams} s
WHERE s.id = $1::bigint AND NOT EXISTS (SELECT FROM {groups} g WHERE g.stream_id = s.id AND g.name = $2::text)
