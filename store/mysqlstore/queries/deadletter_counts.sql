-- Saved dead-letter counts, for deadletter_counts.go. A row of rejected_counts covers a partition up to seq, and later
-- dead letters are counted on every read. A call that deletes counted dead letters must therefore delete the count in
-- the same transaction.

-- name: letter-state-columns
-- Expects a ledger l and its saved count c. Also used in groups.sql.
l.frontier,
COALESCE((SELECT d.seq FROM {rejected} d FORCE INDEX (PRIMARY) WHERE d.group_id = l.group_id AND d.part = l.part ORDER BY d.group_id, d.part, d.seq LIMIT 1), 0),
COALESCE(c.seq, 0), COALESCE(c.first_seq, 0), COALESCE(c.letters, 0), COALESCE(c.failed_at, 0), COALESCE(c.counted_at, 0);

-- name: letter-state
SELECT $3 FROM {ledgers} l LEFT JOIN {rejected_counts} c ON c.group_id = l.group_id AND c.part = l.part WHERE l.group_id = $1 AND l.part = $2;

-- name: count-letters
SELECT group_id, part, COUNT(*), MAX(failed_at) FROM {rejected} FORCE INDEX (PRIMARY) WHERE $1 GROUP BY group_id, part;

-- name: letters-between
group_id = $1 AND part = $2 AND seq > $3 AND seq <= $4;

-- name: save-letter-count
REPLACE INTO {rejected_counts} (group_id, part, seq, first_seq, letters, failed_at, counted_at) VALUES $1;

-- name: remove-letter-counts
DELETE c FROM {rejected_counts} c FORCE INDEX (PRIMARY) WHERE group_id = $1 AND ($2);

-- name: delete-letter-counts
DELETE c FROM {rejected_counts} c FORCE INDEX (PRIMARY) WHERE group_id = $1;

-- name: last-dead-letters
(SELECT part, seq, attempts, reason, failed_at FROM {rejected} FORCE INDEX (PRIMARY)
 WHERE group_id = $1 AND part = $2 ORDER BY group_id DESC, part DESC, seq DESC LIMIT $3);
