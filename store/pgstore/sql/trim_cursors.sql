-- Returns the groups' cursors that are below $2, the last sequence to remove in each partition, for
-- storeparts.LimitTrim. Omitting a cursor would make its group lose events. It must follow trim_lock.sql, so that no
-- cursor can move back.
-- Callers: queueTrimState in trim.go.

SELECT l.partition, c.cursor, g.seen_at, {store_time}($3::bigint)
FROM {groups} g
CROSS JOIN LATERAL (SELECT l.partition FROM {ledgers} l WHERE l.group_id = g.id OFFSET 0) l
CROSS JOIN LATERAL {find_cursor}(g.id, l.partition) c
WHERE g.stream_id = $1::bigint AND g.name IS NOT NULL AND c.cursor < ($2::bigint[])[l.partition + 1]
