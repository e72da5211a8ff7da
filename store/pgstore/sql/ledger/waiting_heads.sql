-- Implements waiting.Source.Heads: returns the first row of up to $3 keys' queues in the set $1, from the time $2 on.
-- It must preserve the function's order, and its columns must match waitingRows.readRows.
-- Callers: Heads in ledger_waiting.go.

SELECT w.first, w.last, w.lane, w.rank, w.turn, w.due, w.attempt, w.reason FROM {waiting_heads}($1::bigint, $2::bigint, $3::bigint) w
