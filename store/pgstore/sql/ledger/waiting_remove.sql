-- Removes a set's waiting rows whose last sequence is in a range. It does no checks, so either the set must be
-- orphaned, or the same transaction must replace its ledger, as a switch to rows does.
-- Callers: copyToRows in ledger_to_rows.go; RemoveRows in ledger_waiting.go.

DELETE FROM {waiting} WHERE set_id = $1::bigint AND last BETWEEN $2::bigint AND $3::bigint
