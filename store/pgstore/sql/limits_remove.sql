-- Removes up to $3 records of a group that have expired by the time $2, and returns their number. It also serves
-- heartbeats, and deleted groups, for which $2 is the largest number.
--
-- A record that is locked is about to be replaced or removed.
-- Callers: SaveHeartbeat in heartbeats.go; removeLimits in limits.go.

WITH page AS MATERIALIZED (
    SELECT l.id FROM {limits} l WHERE l.group_id = $1::bigint AND l.expires >= 0 AND l.expires <= $2::bigint
    ORDER BY l.expires LIMIT $3::bigint FOR UPDATE SKIP LOCKED
), removed AS (
    DELETE FROM {limits} WHERE group_id = $1::bigint AND id = ANY (ARRAY(SELECT p.id FROM page p))
)
SELECT count(*) FROM page
