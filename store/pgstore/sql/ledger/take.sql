-- Fences handlers' transactions before a call revokes leases; see ledger_notes.go. The ledgers must be locked. At each
-- commit, the trigger check_acked takes the same advisory lock in shared mode and checks the taken counter. $3 is the
-- name of the acked table. The update fires reset_survivors, so tx_survivors.sql must follow for the remaining leases.
-- Callers: queueTake in ledger_notes.go.

WITH taken AS (
    UPDATE {ledgers} SET taken = taken + 1 WHERE group_id = $1::bigint AND partition = ANY ($2::integer[])
)
SELECT pg_advisory_xact_lock($3::text::regclass::integer, $1::integer)
