-- Locks every group's row in ledgers for the given partitions, before the trigger finish_erased locks their cursors. It
-- follows trim_await.sql.
-- Callers: Erase in erase.go.

SELECT FROM {groups} g
JOIN {ledgers} l ON l.group_id = g.id
WHERE g.stream_id = $1::bigint AND l.partition = ANY ($2::integer[])
ORDER BY l.group_id, l.partition
FOR UPDATE OF l
