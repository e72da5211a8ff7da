-- Returns the $2 records of a group that expire last, each as a store.LimitRecord. It also lists heartbeats, which have
-- a reserved group ID. Run limits_begin.sql first.
-- Callers: Heartbeats in heartbeats.go; ReadLimits in limits.go.

SELECT l.id, l.version, l.expires, l.value FROM {limits} l WHERE l.group_id = $1::bigint AND l.expires >= 0 ORDER BY l.expires DESC LIMIT $2::bigint
