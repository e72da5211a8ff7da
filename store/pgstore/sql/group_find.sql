-- Reads a group by name, without a lock. lease_in_group computes the same hash of the config to detect that a process
-- has outdated settings.
-- Callers: queryDeadLetters in deadletters.go; queueFindConfig in document.go; findGroup in groups.go.

SELECT g.id, g.config, g.created_at, jsonb_hash_extended(g.config, 0)
FROM {groups} g WHERE g.stream_id = $1::bigint AND g.name = $2::text
