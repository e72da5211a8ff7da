-- Follows BEGIN in runTransaction, and in the transaction that locks ledgers. Both take several round trips.
--
-- If a process stops between two round trips, the server ends its transaction after 3s, because others wait for its
-- locks. To compile a statement would take longer than to run it.
-- Callers: runTransaction, which gets it in pgstore.go; lockLedgers in ledger_lock.go.

SELECT {set_local}('idle_in_transaction_session_timeout', '3s'), {set_local}('enable_seqscan', 'off'), {set_local}('jit', 'off')
