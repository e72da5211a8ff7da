-- Returns the records of a group that have the IDs $2, each as a store.LimitRecord. It takes no lock, because
-- limits_swap.sql compares the versions.
--
-- Each search begins at the newest version of its record, as find_cursor does.
-- Callers: ReadLimits in limits.go.

SELECT l.id, l.version, l.expires, l.value
FROM (SELECT DISTINCT unnest($2::bigint[]) AS id) wanted
CROSS JOIN LATERAL (
    SELECT * FROM {limits} l WHERE l.group_id = $1::bigint AND l.id BETWEEN wanted.id AND wanted.id ORDER BY l.id DESC LIMIT 1
) l
