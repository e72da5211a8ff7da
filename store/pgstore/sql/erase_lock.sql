-- Locks and returns all groups' ledgers in the given partitions, so that an erasure can finish its events in them. It
-- follows trim_await.sql. The stand-in ledgers of groups in rows are locked too, because the trigger finish_erased
-- locks those groups' cursors next.
-- Callers: Erase in erase.go.

SELECT l.group_id, coalesce(g.config ->> 'ordering', '') = 'partition', l.partition, l.version, l.cursor, l.ledger
FROM {groups} g
JOIN {ledgers} l ON l.group_id = g.id
WHERE g.stream_id = $1::bigint AND l.partition = ANY ($2::integer[])
ORDER BY l.group_id, l.partition
FOR UPDATE OF l
