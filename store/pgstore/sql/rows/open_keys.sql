-- One step of store.OpenKeys for the group $1 in the partition $2: ends the wait of the keys $4, or of a page of all
-- keys from the turn $5 on. $3 is the test time. It locks the cursor. The result is a repairStep, like that of
-- repair.sql.
-- Callers: queueRepair in rows_repair.go.

SELECT * FROM {reopen_queues}($1::bigint, $2::integer, $3::bigint, $4::text[], $5::bigint)
