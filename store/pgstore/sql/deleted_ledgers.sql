-- Removes the ledgers (progress rows) of all deleted groups, in the transaction that clears their names, so that no
-- handler can commit afterwards. In the row layout, the trigger drop_cursor also removes cursors and leases. The
-- advisory lock is the one in ledger/take.sql, and $1 is the name of the acked table.
-- Callers: queueDisable in deletion.go.

WITH locked AS MATERIALIZED (
    SELECT l.group_id, l.partition FROM {groups} g JOIN {ledgers} l ON l.group_id = g.id
    WHERE g.name IS NULL
    ORDER BY l.group_id, l.partition FOR UPDATE OF l
), removed AS (
    DELETE FROM {ledgers} l USING locked d WHERE l.group_id = d.group_id AND l.partition = d.partition
    RETURNING l.group_id
)
SELECT pg_advisory_xact_lock($1::text::regclass::integer, r.group_id::integer)
FROM (SELECT DISTINCT group_id FROM removed ORDER BY group_id) r
