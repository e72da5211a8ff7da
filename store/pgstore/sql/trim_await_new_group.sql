-- Shares the trim lock before group_create.sql, so that no trim removes the events at which a new group begins. A
-- process that starts with an existing group does not wait. The key must be that of trim_lock.sql.
-- Callers: ensureGroup in groups.go.

SELECT pg_advisory_xact_lock_shared(s.tableoid::integer, s.id::integer) FROM {streams} s
WHERE s.id = $1::bigint AND NOT EXISTS (SELECT FROM {groups} g WHERE g.stream_id = s.id AND g.name = $2::text)
