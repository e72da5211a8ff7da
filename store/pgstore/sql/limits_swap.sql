-- Stores a group's records through functions/swap_limits.sql, and returns the IDs that it stored. No row means that the
-- group doesn't exist. Negative group IDs are for the records that belong to no group.
-- Callers: SwapLimits in limits.go.

SELECT {swap_limits}($1::bigint, $2::bigint[], $3::bigint[], $4::bigint[], $5::text[], $6::bigint[])
WHERE $1::bigint < 0 OR EXISTS (SELECT FROM {groups} g WHERE g.id = $1::bigint AND g.name IS NOT NULL)
