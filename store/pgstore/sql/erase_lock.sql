-- Locks and returns the ledgers of all groups in some partitions, so that an erasure can finish its events in them. It
-- follows trim_await.sql. It includes stand-ins, because the trigger finish_erased locks their cursors next.
-- Callers: Erase in erase.go.

SELECT l.group_id, coalesce(g.config ->> 'ordering', '') = 'partition', l.partition, l.version, l.cursor, l.ledger
FROM {groups} g
JOIN {ledgers} l ON l.group_id = g.id
WHERE g.stream_id = $1::bigint AND l.partition = ANY ($2::integer[])
ORDER BY l.group_id, l.partition
FOR UPDATE OF l
