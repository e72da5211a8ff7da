-- Removes the rows of all deleted groups from ledgers, in the transaction that clears their names. The trigger
-- drop_cursor then removes their cursors and leases, so that no handler can commit afterwards.
-- Callers: queueDisable in deletion.go.

WITH locked AS MATERIALIZED (
    SELECT l.group_id, l.partition FROM {groups} g JOIN {ledgers} l ON l.group_id = g.id
    WHERE g.name IS NULL
    ORDER BY l.group_id, l.partition FOR UPDATE OF l
)
DELETE FROM {ledgers} l USING locked d WHERE l.group_id = d.group_id AND l.partition = d.partition
