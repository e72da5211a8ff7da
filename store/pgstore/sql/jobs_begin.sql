-- Follows BEGIN in a transaction on a job table, whose plans must not depend on how large the table was when the
-- server last looked. It has no parameters, so that both statements can be sent as one text.
-- Callers: runJobTx in jobs.go.

SELECT {set_local}('enable_seqscan', 'off'), {set_local}('jit', 'off')
