-- Waiting rows, for waiting.go; package waiting explains the columns. The first three statements must return the same
-- columns, in the row order that waiting.Source specifies. They need no locks, because add-waiting and remove-waiting
-- run in the transaction that writes the ledger. The last two statements remove sets that no ledger refers to any more.

-- name: waiting-rows
SELECT first_seq, last_seq, lane, lane_rank, turn, due_at, attempt, reason FROM {waiting} FORCE INDEX (PRIMARY)
WHERE set_id = $1 AND last_seq >= $2 ORDER BY last_seq LIMIT $3;

-- name: waiting-heads
SELECT first_seq, last_seq, lane, lane_rank, turn, due_at, attempt, reason FROM {waiting} FORCE INDEX (by_turn)
WHERE set_id = $1 AND turn >= $2 ORDER BY turn, last_seq LIMIT $3;

-- name: waiting-lanes
SELECT first_seq, last_seq, lane, lane_rank, turn, due_at, attempt, reason FROM {waiting} FORCE INDEX (by_lane)
WHERE set_id = $1 AND lane IN ($2) AND lane_rank >= $3 ORDER BY lane, lane_rank, last_seq LIMIT $4;

-- name: waiting-union
SELECT * FROM ($1) w;

-- name: add-waiting
INSERT INTO {waiting} (set_id, group_id, part, first_seq, last_seq, lane, lane_rank, turn, due_at, attempt, reason) VALUES $1;

-- name: remove-waiting
DELETE w FROM {waiting} w FORCE INDEX (PRIMARY) WHERE set_id = $1 AND last_seq IN ($2);

-- name: next-waiting-set
SELECT set_id, (SELECT ledger FROM {ledgers} l WHERE l.group_id = w.group_id AND l.part = w.part)
FROM {waiting} w FORCE INDEX (PRIMARY) WHERE set_id > $1 ORDER BY set_id, last_seq LIMIT 1;

-- name: remove-waiting-set
DELETE w FROM {waiting} w FORCE INDEX (PRIMARY) WHERE set_id = $1 AND last_seq BETWEEN $2 AND $3;
