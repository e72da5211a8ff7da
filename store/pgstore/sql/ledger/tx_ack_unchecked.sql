-- The start of the SQL with which HandlePgxTx commits. It can't have parameters, so the caller appends the note's
-- values and COMMIT. Nothing but the trigger check_acked verifies the lease, so the first statement re-enables triggers
-- if the handler has disabled them.
-- Callers: commitWithNote in ledger_tx.go.

SELECT {set_local}('session_replication_role', 'origin') WHERE current_setting('session_replication_role') = 'replica';
INSERT INTO {acked} (group_id, partition, sequence, claim, taken) VALUES
