-- Returns up to $7 ledgers that have work for a fetch, starting at the partition $6, without a lock. It omits the bytes
-- of ledgers whose version is in $8, because the process has them cached. $5 is delivery.Due.Ahead.
--
-- fetch_due, fetch_due_few, fetch_unlocked and fetch_wait must agree on their first five parameters, their columns
-- (reply.readRows) and their definition of work.
-- Callers: queueLoad in ledger_storage.go.

SELECT l.partition, l.version, l.cursor, p.first, p.high, CASE WHEN l.version = ANY ($8::bigint[]) THEN NULL ELSE l.ledger END
FROM {ledgers} l
JOIN {partitions} p ON p.stream_id = $1::bigint AND p.partition = l.partition
CROSS JOIN (SELECT coalesce($3::bigint, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint) + $5::bigint AS until) t
WHERE l.group_id = $2::bigint AND ($4::integer[] IS NULL OR l.partition = ANY ($4::integer[]))
  AND l.held <= t.until AND (l.due <= t.until OR $5::bigint = 0 AND l.cursor < p.high)
ORDER BY l.partition < $6::integer, l.partition
LIMIT $7::bigint
