-- Notes one acknowledgement in your transaction, by group, partition, sequence and claim. Returns the cursor and the
-- ledger, in which the caller checks the lease. After a null, the caller falls back on tx_ack.sql.
-- Callers: noteOne in ledger_tx.go.

SELECT {ack_event}($1::bigint, $2::integer, $3::bigint, $4::bigint)
