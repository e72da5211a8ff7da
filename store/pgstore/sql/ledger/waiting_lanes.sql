-- Implements waiting.Source.Lanes: returns up to $4 rows from each key's queue in $2, in the set $1, starting at the
-- rank $3. It must preserve the function's order, and its columns must match waitingRows.readRows.
-- Callers: LanesFrom in ledger_waiting.go.

SELECT w.first, w.last, w.lane, w.rank, w.turn, w.due, w.attempt, w.reason FROM {waiting_from_rank}($1::bigint, $2::bigint[], $3::bigint, $4::bigint) w
