-- Creates the cursors of the group $1 from its ledgers. This is the first write of a switch to rows, because
-- convert_runs.sql needs the cursors.
-- Callers: copyToRows in ledger_to_rows.go.

SELECT {add_cursors}($1::bigint)
