-- Returns the ledgers of a group in the partitions $3, with the bounds of their logs. It takes no lock, so a write that
-- relies on it must compare the version. reply.readRows scans the columns, for several statements.
-- Callers: queueState in ledger_convert.go; queueLoad in ledger_storage.go.

SELECT l.partition, l.version, l.cursor, p.first, p.high, l.ledger
FROM {ledgers} l
JOIN {partitions} p ON p.stream_id = $1::bigint AND p.partition = l.partition
WHERE l.group_id = $2::bigint AND l.partition = ANY ($3::integer[])
ORDER BY l.partition
