-- The last statement of a switch to ledgers: deletes the cursors, leases and queued events of the group $1. The same
-- transaction must have taken the locks of queueLocks, and written the ledgers. Nobody reads the result.
-- Callers: copyToLedgers in ledger_from_rows.go.

SELECT {stop_rows}($1::bigint)
