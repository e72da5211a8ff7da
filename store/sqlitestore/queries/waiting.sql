-- Waiting rows, for waiting.go; package waiting explains the columns. The first three statements must return the same
-- columns, and the rows that waiting.Source specifies. add-waiting and remove-waiting run in the transaction that
-- writes the ledger. The last two statements remove sets that no ledger refers to any more.

-- name: waiting-rows
SELECT first, last, lane, rank, turn, due, attempt, reason FROM {waiting} INDEXED BY {waiting_by_sequence}
 WHERE set_id = ? AND last >= ? ORDER BY last LIMIT ?;

-- name: waiting-heads
SELECT first, last, lane, rank, turn, due, attempt, reason FROM {waiting} INDEXED BY {waiting_by_turn}
 WHERE set_id = ? AND turn >= ? AND turn > 0 ORDER BY turn, last LIMIT ?;

-- name: waiting-lanes
SELECT first, last, lane, rank, turn, due, attempt, reason FROM json_each(?) n CROSS JOIN {waiting} w ON w.rowid IN (
  SELECT rowid FROM {waiting} INDEXED BY {waiting_by_lane} WHERE set_id = ? AND lane = n.value AND rank >= ? ORDER BY rank, last LIMIT ?);

-- name: add-waiting
INSERT INTO {waiting} (set_id, group_id, partition, first, last, lane, rank, turn, due, attempt, reason) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?);

-- name: remove-waiting
DELETE FROM {waiting} WHERE set_id = ? AND last = ?;

-- name: next-waiting-set
SELECT set_id, (SELECT state FROM {ledgers} l WHERE l.group_id = w.group_id AND l.partition = w.partition)
  FROM {waiting} w INDEXED BY {waiting_by_sequence} WHERE set_id > ? ORDER BY set_id LIMIT 1;

-- name: remove-waiting-set
DELETE FROM {waiting} INDEXED BY {waiting_by_sequence} WHERE set_id = ? AND last BETWEEN ? AND ?;
