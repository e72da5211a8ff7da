-- Removes up to $3 of a group's records that have expired by the time $2, and counts them. It also handles heartbeats,
-- and deleted groups, for which $2 is the maximum bigint. Locked records are skipped, because another process is
-- already replacing or removing them.
-- Callers: SaveHeartbeat in heartbeats.go; removeLimits in limits.go.

WITH removed AS (
    DELETE FROM {limits} WHERE group_id + 0 = $1::bigint AND expires + 0 <= $2::bigint AND ctid = ANY (ARRAY(
        SELECT l.ctid FROM {limits} l WHERE l.group_id = $1::bigint AND l.expires >= 0 AND l.expires <= $2::bigint
        ORDER BY l.expires LIMIT $3::bigint FOR UPDATE SKIP LOCKED))
    RETURNING id
)
SELECT count(*) FROM removed
