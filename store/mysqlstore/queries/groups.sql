-- Groups (groups.go), their ledgers (delivery*.go, ledger_update.go) and their dead letters (deadletters.go). Groups
-- are created and configured under the stream lock. A ledger changes by compare-and-swap or under its row lock, in the
-- same transaction as its dead letters. delivery_queue.go explains the queues.
--
-- Idle consumers poll with due-ledgers and idle-groups, so if is-due misses a ledger, its events are left waiting.
-- recent-acknowledgements (lease_rows.sql) must have the same columns as due-ledgers.

-- name: find-group
SELECT id, created_at, config, EXISTS (SELECT 1 FROM {ledger_queues} q WHERE q.group_id = g.id) FROM {groups} g WHERE stream_id = $1 AND name = $2;

-- name: list-groups
SELECT id, created_at, config, EXISTS (SELECT 1 FROM {ledger_queues} q WHERE q.group_id = g.id) FROM {groups} g WHERE stream_id = $1 ORDER BY id;

-- name: create-group
INSERT INTO {groups} (id, stream_id, name, config, created_at, seen_at) VALUES ($1, $2, $3, $4, $5, $5);

-- name: create-ledgers
INSERT INTO {ledgers} (group_id, part, version, cursor_seq, frontier, ledger) VALUES $1;

-- name: create-queues
INSERT IGNORE INTO {ledger_queues} (group_id, queue, part)
SELECT l.group_id, q.queue, l.part FROM {ledgers} l, (SELECT $2 AS queue UNION ALL SELECT $3) q WHERE l.group_id = $1 ORDER BY l.part, q.queue;

-- name: remove-deleted-queues
DELETE FROM {ledger_queues} WHERE group_id = $1 ORDER BY queue, part LIMIT $2;

-- name: configure-group
UPDATE {groups} SET config = $2, paused_until = $3 WHERE id = $1;

-- name: find-groups
SELECT g.id FROM {streams} s STRAIGHT_JOIN {groups} g ON g.stream_id = s.id WHERE s.name IN ($1) AND (s.name, g.name) IN ($2);

-- name: keep-alive
UPDATE {groups} FORCE INDEX (PRIMARY) SET seen_at = $2 WHERE id IN ($1);

-- name: groups
-- $1 selects the streams, and $2 the groups.
SELECT l.part, l.version, l.cursor_seq, l.ledger, p.first_seq, p.last_seq, s.id, s.name, g.id, g.name, g.config, g.created_at, g.seen_at, $3,
       IF(l.frontier < l.cursor_seq AND l.frontier + 1 < p.first_seq,
          (SELECT k.ts FROM {kept} k WHERE k.stream_id = s.id AND k.part = l.part AND k.seq = l.frontier + 1),
          (SELECT e.ts FROM {events} e WHERE e.stream_id = s.id AND e.part = l.part AND e.seq = GREATEST(l.frontier + 1, p.first_seq))),
       $4
FROM {streams} s
STRAIGHT_JOIN {groups} g ON g.stream_id = s.id
STRAIGHT_JOIN {ledgers} l ON l.group_id = g.id
STRAIGHT_JOIN {partitions} p ON p.stream_id = s.id AND p.part = l.part
LEFT JOIN {rejected_counts} c ON c.group_id = l.group_id AND c.part = l.part
WHERE $1 AND $2;

-- name: is-due
-- A condition on a ledger l and its partition p. $1 is the current time, and $2 is how far to look ahead for suspected
-- poison messages.
l.held_until <= $1 + $2 AND (l.due_at <= $1 + $2 OR $2 = 0 AND l.cursor_seq < p.last_seq);

-- name: idle-groups
SELECT s.name, g.name
FROM {streams} s STRAIGHT_JOIN {groups} g ON g.stream_id = s.id
WHERE s.name IN ($1) AND (s.name, g.name) IN ($2)
  -- This locks nothing, but fails on a read-only former primary, where nothing would ever become due.
  AND NOT EXISTS (SELECT 1 FROM {partitions} WHERE FALSE FOR UPDATE)
  AND NOT EXISTS (SELECT 1 FROM {pending} w WHERE w.stream_id = s.id)
  AND (g.paused_until > $3 OR (
      SELECT 1 FROM {ledgers} l STRAIGHT_JOIN {partitions} p ON p.part = l.part
      WHERE l.group_id = g.id AND p.stream_id = s.id AND $4 LIMIT 1) IS NULL);

-- name: due-ledgers
-- Partition 0 is always returned, because it carries the group-wide values, and the condition $4 selects the rest.
-- Ledgers larger than $5 bytes are returned as NULL, and $6 is the sum of all cursors, if the caller needs it.
SELECT l.part, l.version, l.cursor_seq, IF(LENGTH(l.ledger) <= $5, l.ledger, NULL), p.first_seq, p.last_seq,
       $4, $3, COALESCE(IF(l.part = 0, (SELECT config FROM {groups} WHERE id = $2), NULL), x''), EXISTS (SELECT 1 FROM {pending} WHERE stream_id = $1), $6
FROM {ledgers} l STRAIGHT_JOIN {partitions} p ON p.stream_id = $1 AND p.part = l.part
WHERE l.group_id = $2 AND (l.part = 0 OR $4);

-- name: sum-of-cursors
COALESCE((SELECT SUM(cursor_seq) FROM {ledgers} WHERE group_id = $1), 0);

-- name: lock-ledgers
-- The last column detects a transaction that the server has rolled back; see acknowledge-one.
SELECT l.part, l.version, l.cursor_seq, l.ledger, TRUE /*M! AND @@in_transaction */ AS is_in_tx FROM $1;

-- name: locked-ledgers
-- The partitions are joined from the derived table $2, because with WHERE part IN (...), the server may lock all of the
-- group's rows and the gaps around them.
($2) wanted STRAIGHT_JOIN {ledgers} l FORCE INDEX (PRIMARY) ON l.group_id = $1 AND l.part = wanted.part WHERE $3 FOR UPDATE;

-- name: ledgers-behind-queue
($2) wanted
STRAIGHT_JOIN {ledger_queues} q FORCE INDEX (PRIMARY) ON q.group_id = $1 AND q.queue = $3 AND q.part = wanted.part
STRAIGHT_JOIN {ledgers} l FORCE INDEX (PRIMARY) ON l.group_id = $1 AND l.part = wanted.part FOR UPDATE;

-- name: and-all-counted
-- Only valid after count-for-check, which sets the variable.
$1 AND @rheo_count = $2;

-- name: versions
SELECT ABS(version) FROM $1;

-- name: swap-ledgers
-- Every row gets a new version, so it counts as affected with or without clientFoundRows. Versions are stored
-- negated, which the constraint on this table in an upgraded database requires.
UPDATE {ledgers} FORCE INDEX (PRIMARY) SET version = 0 - $4, cursor_seq = $5, frontier = $6, due_at = $7, held_until = $8, ledger = $9
WHERE group_id = $1 AND part IN ($2) AND $3;

-- name: and-has-config
$1 AND (SELECT UNHEX(SHA2(config, 256)) FROM {groups} WHERE id = $2) = $3;

-- name: and-has-event
$1 AND EXISTS (SELECT 1 FROM {events} e WHERE e.stream_id = $2 AND e.part = $3 AND e.seq = $4);

-- name: add-dead-letters
REPLACE INTO {rejected} (group_id, part, seq, attempts, reason, failed_at) VALUES $1;

-- name: remove-dead-letters
DELETE d FROM {rejected} d FORCE INDEX (PRIMARY) WHERE group_id = $1 AND ($2);

-- name: dead-letters-in
SELECT part, seq FROM {rejected} FORCE INDEX (PRIMARY) WHERE group_id = $1 AND ($2) ORDER BY part, seq;

-- name: dead-letters
SELECT part, seq, attempts, reason, failed_at FROM {rejected} FORCE INDEX (PRIMARY)
WHERE group_id = $1 AND (part > $2 OR part = $2 AND seq > $3) ORDER BY part, seq LIMIT $4;
