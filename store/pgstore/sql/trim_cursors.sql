-- Returns the cursors that are before $2, the last event to remove in each partition, for storeparts.LimitTrim. If one
-- is left out, its group loses events. It must follow trim_lock.sql, so that no cursor moves back. A group without a
-- row in cursors has ledgers.
-- Callers: queueTrimState in trim.go.

SELECT l.partition, coalesce(c.cursor, l.cursor), g.seen_at, {store_time}($3::bigint)
FROM {groups} g
CROSS JOIN LATERAL (SELECT l.partition, l.cursor FROM {ledgers} l WHERE l.group_id = g.id OFFSET 0) l
LEFT JOIN LATERAL {find_cursor}(g.id, l.partition) c ON g.in_rows
WHERE g.stream_id = $1::bigint AND g.name IS NOT NULL AND coalesce(c.cursor, l.cursor) < ($2::bigint[])[l.partition + 1]
