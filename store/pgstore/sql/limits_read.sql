-- Each search begins at the newest version of its record, as find_cursor does.
SELECT l.id, l.version, l.expires, l.value
FROM (SELECT DISTINCT unnest($2::bigint[]) AS id) wanted
CROSS JOIN LATERAL (
    SELECT * FROM {limits} l WHERE l.group_id = $1::bigint AND l.id BETWEEN wanted.id AND wanted.id ORDER BY l.id DESC LIMIT 1
) l
