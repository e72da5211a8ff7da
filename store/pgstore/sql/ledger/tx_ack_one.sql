-- Inserts one acknowledgement note in the user's transaction. The parameters are the group, partition, sequence and
-- claim. It returns the cursor and the ledger, in which the caller checks the lease. If it returns null, the caller
-- falls back to tx_ack.sql.
-- Callers: noteOne in ledger_tx.go.

SELECT {ack_event}($1::bigint, $2::integer, $3::bigint, $4::bigint)
