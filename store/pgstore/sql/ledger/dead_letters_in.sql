-- Returns which events of some ranges are dead letters, for a repair such as a redrive (delivery.Query.Dead). The
-- transaction has locked their ledgers. The caller joins the rows into ranges, and so relies on their order.
-- Callers: queueAfterLock in ledger_lock.go.

SELECT r.partition, d.sequence
FROM unnest($2::integer[], $3::bigint[], $4::bigint[]) AS r(partition, first, last)
CROSS JOIN LATERAL (
    SELECT d.sequence FROM {rejected} d
    WHERE d.group_id = $1::bigint AND d.partition = r.partition AND d.sequence BETWEEN r.first AND r.last
    OFFSET 0
) d
ORDER BY r.partition, d.sequence
