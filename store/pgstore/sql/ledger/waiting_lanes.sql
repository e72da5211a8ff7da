-- Implements waiting.Source.Lanes: up to $4 rows of each of the lanes $2 in the set $1, from the rank $3 on. It takes
-- no lock, and must keep the order of the function. waitingRows.readRows scans the columns, for three statements.
-- Callers: LanesFrom in ledger_waiting.go.

SELECT w.first, w.last, w.lane, w.rank, w.turn, w.due, w.attempt, w.reason FROM {waiting_from_rank}($1::bigint, $2::bigint[], $3::bigint, $4::bigint) w
