-- Locks and returns the ledgers that have work for a fetch, skipping those that are already locked. If there are none,
-- fetch_wait.sql follows. Keep it consistent with fetch_due.sql.
-- Callers: lockLedgers in ledger_lock.go.

SELECT l.partition, l.version, l.cursor, p.first, p.high, l.ledger
FROM {ledgers} l
JOIN {partitions} p ON p.stream_id = $1::bigint AND p.partition = l.partition
CROSS JOIN (SELECT coalesce($3::bigint, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint) + $5::bigint AS until) t
WHERE l.group_id = $2::bigint AND ($4::integer[] IS NULL OR l.partition = ANY ($4::integer[]))
  AND l.held <= t.until AND (l.due <= t.until OR $5::bigint = 0 AND l.cursor < p.high)
ORDER BY l.partition
FOR UPDATE OF l SKIP LOCKED
