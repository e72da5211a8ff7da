-- Implements waiting.Source.Rows, returning up to $3 rows of the set $1 from the sequence $2 on. It must preserve the
-- function's order, and its columns must match waitingRows.readRows.
-- Callers: Rows in ledger_waiting.go.

SELECT w.first, w.last, w.lane, w.rank, w.turn, w.due, w.attempt, w.reason FROM {waiting_rows}($1::bigint, $2::bigint, $3::bigint) w
