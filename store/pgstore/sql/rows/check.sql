-- Returns true if the group is gone, for calls whose other statements might not notice. Appending '' to the name stops
-- the planner from using the index on names.
-- Callers: queueCheck in rows.go.

SELECT NOT EXISTS (SELECT FROM {groups} g WHERE g.id = $1::bigint AND g.name || '' IS NOT NULL)
