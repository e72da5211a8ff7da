-- Runs one step of store.OpenKeys for the group $1 in the partition $2. It ends the wait of the keys in $4 or, if that
-- is null, of one page of keys starting at the turn $5. $3 is the test time. It locks the cursor, and returns a
-- repairStep.
-- Callers: queueRepair in rows_repair.go.

SELECT * FROM {reopen_queues}($1::bigint, $2::integer, $3::bigint, $4::text[], $5::bigint)
