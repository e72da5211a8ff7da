-- Returns which events in the given ranges are dead letters, for a repair such as a redrive (delivery.Query.Dead). The
-- ledgers are already locked. The caller merges the rows into ranges, and relies on their order.
-- Callers: queueAfterLock in ledger_lock.go.

SELECT r.partition, d.sequence
FROM unnest($2::integer[], $3::bigint[], $4::bigint[]) AS r(partition, first, last)
CROSS JOIN LATERAL (
    SELECT d.sequence FROM {rejected} d
    WHERE d.group_id = $1::bigint AND d.partition = r.partition AND d.sequence BETWEEN r.first AND r.last
    OFFSET 0
) d
ORDER BY r.partition, d.sequence
