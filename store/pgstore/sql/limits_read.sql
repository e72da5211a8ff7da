-- Returns a group's records with the IDs in $2, each as a store.LimitRecord. It needs no lock, because limits_swap.sql
-- checks the versions. Each lookup scans the index backwards to reach the live row before its dead versions.
-- Callers: ReadLimits in limits.go.

SELECT l.id, l.version, l.expires, l.value
FROM (SELECT DISTINCT unnest($2::bigint[]) AS id) wanted
CROSS JOIN LATERAL (
    SELECT * FROM {limits} l WHERE l.group_id = $1::bigint AND l.id BETWEEN wanted.id AND wanted.id ORDER BY l.id DESC LIMIT 1
) l
