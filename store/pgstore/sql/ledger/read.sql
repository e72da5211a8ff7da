-- Returns a group's ledgers in the partitions $3, with the bounds of each log. It takes no lock, so any write based on
-- the result must check the version. The columns must match reply.readRows.
-- Callers: queueState in ledger_convert.go; queueLoad in ledger_storage.go.

SELECT l.partition, l.version, l.cursor, p.first, p.high, l.ledger
FROM {ledgers} l
JOIN {partitions} p ON p.stream_id = $1::bigint AND p.partition = l.partition
WHERE l.group_id = $2::bigint AND l.partition = ANY ($3::integer[])
ORDER BY l.partition
