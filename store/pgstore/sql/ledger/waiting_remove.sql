-- Removes the waiting rows of a set that end within a range. It checks nothing. So either no ledger may name the set
-- any more, or the same transaction must replace that ledger, as a switch to rows does.
-- Callers: copyToRows in ledger_to_rows.go; RemoveRows in ledger_waiting.go.

DELETE FROM {waiting} WHERE set_id = $1::bigint AND last BETWEEN $2::bigint AND $3::bigint
