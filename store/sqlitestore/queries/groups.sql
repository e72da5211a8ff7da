-- Groups (groups.go), their ledgers (transaction.go, delivery.go) and their dead letters (deadletters.go). A ledger and
-- its dead letters change in one transaction, and every write of a ledger needs a new revision, by which processes
-- validate their caches. Triggers maintain the count in groups.letters.
--
-- Idle consumers poll with due-partitions and due-groups. Their conditions must agree, because if either misses a
-- ledger, its events are left waiting.

-- name: group
SELECT id, name, config, created_at, seen_at FROM {groups} WHERE stream_id = ? AND name = ?;

-- name: groups
SELECT id, name, config, created_at, seen_at FROM {groups} WHERE stream_id = ? AND name >= ' ' ORDER BY name;

-- name: create-group
INSERT INTO {groups} (id, stream_id, name, config, created_at, seen_at, max_attempts, ordering) VALUES (?, ?, ?, ?, ?, ?, 0, '')
ON CONFLICT (id) DO NOTHING RETURNING id;

-- name: configure-group
UPDATE {groups} SET config = ? WHERE id = ?;

-- name: keep-alive
UPDATE {groups} SET seen_at = ? WHERE id IN (
  SELECT g.id FROM json_each(?) n CROSS JOIN {streams} s ON s.name = n.value ->> 'Stream'
   CROSS JOIN {groups} g ON g.stream_id = s.id AND g.name = n.value ->> 'Group');

-- name: create-ledger
INSERT INTO {ledgers} (group_id, partition, log, start, cursor, revision, due, state)
VALUES (?, ?, ?, ?, ?, 1, 9223372036854775807, x'');

-- name: ledger
SELECT l.revision, l.cursor, CASE WHEN l.revision = ? THEN NULL ELSE l.state END, g.config
  FROM {ledgers} l JOIN {groups} g ON g.id = l.group_id WHERE l.group_id = ? AND l.partition = ?;

-- name: set-ledger
UPDATE {ledgers} SET revision = ?, cursor = ?, due = ?, state = ? WHERE group_id = ? AND partition = ?;

-- name: ledgers
SELECT l.partition, l.cursor, l.state, p.low, p.high
  FROM {ledgers} l JOIN {partitions} p ON p.log = l.log WHERE l.group_id = ? ORDER BY l.partition;

-- name: due-partitions
SELECT l.partition, l.due <= ? OR l.cursor < p.high AS is_due, l.cursor, p.low, p.high, CASE l.partition WHEN 0 THEN g.config ELSE '' END
  FROM {ledgers} l JOIN {partitions} p ON p.log = l.log JOIN {groups} g ON g.id = l.group_id
 WHERE l.group_id = ? AND (is_due OR l.partition = 0);

-- name: due-groups
SELECT s.name, g.name, coalesce(g.config ->> 'paused_until', 0) <= ? AND EXISTS (
    SELECT 1 FROM {ledgers} l JOIN {partitions} p ON p.log = l.log WHERE l.group_id = g.id AND (l.due <= ? OR l.cursor < p.high))
  FROM json_each(?) n CROSS JOIN {streams} s ON s.name = n.value ->> 'Stream'
 CROSS JOIN {groups} g ON g.stream_id = s.id AND g.name = n.value ->> 'Group';

-- name: add-dead-letter
INSERT OR REPLACE INTO {dead_letters} (group_id, place, attempts, reason, dead_lettered_at) VALUES (?, ?, ?, ?, ?);

-- name: remove-dead-letters
DELETE FROM {dead_letters} WHERE group_id = ? AND place >= ? AND place <= ?;

-- name: count-dead-letters
SELECT g.letters, (
    SELECT coalesce(max((
        SELECT max(dead_lettered_at) FROM (
            SELECT dead_lettered_at FROM {dead_letters} d
             WHERE d.group_id = l.group_id AND d.place > l.log << 40 AND d.place < (l.log + 1) << 40 ORDER BY d.place DESC LIMIT ?))), 0)
      FROM {ledgers} l WHERE l.group_id = g.id AND g.letters > 0)
  FROM {groups} g WHERE g.id = ?;

-- name: last-dead-letters
SELECT place, attempts, reason, dead_lettered_at FROM {dead_letters} WHERE group_id = ? AND place > ? AND place <= ? ORDER BY place DESC LIMIT ?;

-- name: dead-letter-places
SELECT place FROM {dead_letters} WHERE group_id = ? AND place >= ? AND place <= ? ORDER BY place;

-- name: dead-letters
SELECT d.place, coalesce(e.id, ''), coalesce(e.timestamp, 0), coalesce(e.key, ''), coalesce(e.type, ''), e.metadata, e.payload,
       d.attempts, d.reason, d.dead_lettered_at
  FROM {dead_letters} d LEFT JOIN {events} e ON e.place = d.place
 WHERE d.group_id = ? AND d.place > ? ORDER BY d.place LIMIT ?;
