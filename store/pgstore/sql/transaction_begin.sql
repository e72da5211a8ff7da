-- Follows BEGIN in transactions that take several round trips. Other processes wait for their locks, so the server ends
-- such a transaction if its process stalls for 3 seconds between round trips. JIT is off because compiling a statement
-- would take longer than running it.
-- Callers: runTransaction, which gets it from pgstore.go.

SELECT {set_local}('idle_in_transaction_session_timeout', '3s'), {set_local}('enable_seqscan', 'off'), {set_local}('jit', 'off')
