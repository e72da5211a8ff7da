-- Locks and returns a group's ledgers in the partitions $3, with the bounds of each log. It must not lock the
-- partitions' rows, or appends would wait too. The columns must match reply.readRows.
-- Callers: queueLocks in ledger_convert.go; lockLedgers in ledger_lock.go.

SELECT l.partition, l.version, l.cursor, p.first, p.high, l.ledger
FROM {ledgers} l
JOIN {partitions} p ON p.stream_id = $1::bigint AND p.partition = l.partition
WHERE l.group_id = $2::bigint AND l.partition = ANY ($3::integer[])
ORDER BY l.partition
FOR UPDATE OF l
