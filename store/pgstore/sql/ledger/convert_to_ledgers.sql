-- Completes a switch to ledgers by deleting the cursors, leases and queued events of the group $1. The transaction must
-- already have taken the locks in queueLocks and written the ledgers.
-- Callers: copyToLedgers in ledger_from_rows.go.

SELECT {stop_rows}($1::bigint)
