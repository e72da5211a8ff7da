-- Like tx_ack_one.sql, but also returns whether the event $5, which must be finished first, may have a row in the acked
-- table. That is read before the ledger, because the row is removed once the ledger has the acknowledgement.
-- Callers: noteOne in ledger_tx.go.

SELECT {may_have_note}($1::bigint, $2::integer, $5::bigint, $4::bigint), {ack_event}($1::bigint, $2::integer, $3::bigint, $4::bigint)
