-- Locks and returns every group's ledger (progress row) in the given partitions, so that an erasure can mark its events
-- as finished. It follows trim_await.sql. Groups in the row layout have placeholder ledgers, which must be locked
-- before the trigger finish_erased locks their cursors.
-- Callers: Erase in erase.go.

SELECT l.group_id, coalesce(g.config ->> 'ordering', '') = 'partition', l.partition, l.version, l.cursor, l.ledger
FROM {groups} g
JOIN {ledgers} l ON l.group_id = g.id
WHERE g.stream_id = $1::bigint AND l.partition = ANY ($2::integer[])
ORDER BY l.group_id, l.partition
FOR UPDATE OF l
