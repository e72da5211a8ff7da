-- Removes the acknowledgement notes of erased events, which this transaction has finished in their locked ledger. It
-- must follow take.sql, which waits for transactions that are committing a note.
-- Callers: queueFinish in erase.go.

DELETE FROM {acked} a WHERE a.group_id = $1::bigint AND a.partition = $2::integer AND a.sequence = ANY ($3::bigint[])
