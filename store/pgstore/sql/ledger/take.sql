-- Fences the transactions of handlers before a call takes leases away; ledger_notes.go has the protocol. The ledgers
-- must be locked. The trigger check_acked shares the advisory lock at each commit, and compares the counter taken. $3
-- is the name of the table acked. The update fires reset_survivors, so tx_survivors.sql must follow for the leases that
-- remain.
-- Callers: queueTake in ledger_notes.go.

WITH taken AS (
    UPDATE {ledgers} SET taken = taken + 1 WHERE group_id = $1::bigint AND partition = ANY ($2::integer[])
)
SELECT pg_advisory_xact_lock($3::text::regclass::integer, $1::integer)
