-- Runs one step of store.OpenKeys for the group $1 in the partition $2. It resumes the postponed keys in $4 or, if that
-- is null, one page of keys postponed until $5 or later. $3 overrides the clock in tests. It locks the cursor, and
-- returns a repairStep.
-- Callers: queueRepair in rows_repair.go.

SELECT * FROM {reopen_queues}($1::bigint, $2::integer, $3::bigint, $4::text[], $5::bigint)
