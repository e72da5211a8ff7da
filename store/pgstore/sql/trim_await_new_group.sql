-- Takes the trim lock in shared mode before group_create.sql, so that no trim removes the events at which a new group
-- starts. If the group already exists, it takes no lock, so that starting processes don't wait. The key must match
-- trim_lock.sql.
-- Callers: ensureGroup in groups.go.

SELECT pg_advisory_xact_lock_shared(s.tableoid::integer, s.id::integer) FROM {streams} s
WHERE s.id = $1::bigint AND NOT EXISTS (SELECT FROM {groups} g WHERE g.stream_id = s.id AND g.name = $2::text)
