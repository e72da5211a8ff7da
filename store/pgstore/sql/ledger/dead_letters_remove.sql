-- Removes the dead letters in the given ranges (delivery.Change.Revived), for example in a redrive. It checks no
-- version, so the ledger must be locked. Like "+ 0", IS TRUE stops the planner from using an index.
-- Callers: queueBesideLedger in ledger_write.go.

WITH found AS MATERIALIZED (
    SELECT d.location, d.sequence
    FROM unnest($3::bigint[], $4::bigint[]) AS r(first, last)
    CROSS JOIN LATERAL (
        SELECT d.ctid AS location, d.sequence FROM {rejected} d
        WHERE d.group_id = $1::bigint AND d.partition = $2::integer AND d.sequence BETWEEN r.first AND r.last
        OFFSET 0
    ) d
)
DELETE FROM {rejected}
WHERE ctid = ANY (ARRAY(SELECT f.location FROM found f))
  AND group_id + 0 = $1::bigint AND partition + 0 = $2::integer AND (sequence IN (SELECT f.sequence FROM found f)) IS TRUE
