-- Implements waiting.Source.Rows: up to $3 rows of the set $1, from the sequence $2 on. It takes no lock, and must keep
-- the order of the function. waitingRows.readRows scans the columns, for three statements.
-- Callers: Rows in ledger_waiting.go.

SELECT w.first, w.last, w.lane, w.rank, w.turn, w.due, w.attempt, w.reason FROM {waiting_rows}($1::bigint, $2::bigint, $3::bigint) w
