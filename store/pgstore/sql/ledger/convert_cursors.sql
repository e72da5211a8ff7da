-- Creates the cursors of the group $1 from its ledgers. It is the first write in the transaction of a switch to rows,
-- because convert_runs.sql needs them. Nobody reads the result.
-- Callers: copyToRows in ledger_to_rows.go.

SELECT {add_cursors}($1::bigint)
