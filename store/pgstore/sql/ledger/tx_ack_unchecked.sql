-- The beginning of the text with which HandlePgxTx commits. The caller adds the values of one note, and COMMIT. It can
-- have no parameters. Only the trigger check_acked checks the lease, so the first statement turns triggers on if the
-- handler has turned them off.
-- Callers: commitWithNote in ledger_tx.go.

SELECT {set_local}('session_replication_role', 'origin') WHERE current_setting('session_replication_role') = 'replica';
INSERT INTO {acked} (group_id, partition, sequence, claim, taken) VALUES
