-- Statements that remove events, for trim.go, erase.go and deletion.go. Writes run under the stream lock, except for
-- the cleanup after a deletion (list-deleted and below). In most statements, $1 is the stream's ID and $2 is a
-- condition on part and seq.
--
-- A trim runs needed-events, keep-events, remove-events, remove-keys and set-first in one transaction. needed-events
-- must remain a single statement, or it could miss an event that is changing state. forget-deleted runs last in a
-- cleanup, so that any process can finish an interrupted one.

-- name: group-ids
SELECT id FROM {groups} WHERE stream_id = $1;

-- name: group-name
SELECT name FROM {groups} WHERE id = $1;

-- name: group-cursors
SELECT l.part, l.cursor_seq, $2 - g.seen_at FROM {groups} g STRAIGHT_JOIN {ledgers} l ON l.group_id = g.id WHERE g.stream_id = $1;

-- name: needed-events
-- $1 lists the group IDs. A join with the groups table would use only the index's first column, and read every dead
-- letter.
SELECT part, seq, seq, 0, NULL FROM {rejected} FORCE INDEX (PRIMARY) WHERE group_id IN ($1) AND ($2)
UNION ALL
SELECT part, 0, 0, group_id, ledger FROM {ledgers} FORCE INDEX (PRIMARY)
WHERE group_id IN ($1) AND part IN ($3) AND frontier < $4 AND frontier < cursor_seq
$5;

-- name: and-waiting-events
UNION ALL (SELECT $4, first_seq, last_seq, 0, NULL FROM {waiting} FORCE INDEX (PRIMARY) WHERE set_id = $1 AND last_seq >= $2 ORDER BY last_seq LIMIT $3);

-- name: keep-events
REPLACE INTO {kept} (stream_id, part, seq, ts, id, event_key, type, metadata, payload)
SELECT stream_id, part, seq, ts, id, event_key, type, metadata, payload FROM {events} FORCE INDEX (PRIMARY)
WHERE stream_id = $1 AND ($2) AND payload IS NOT NULL;

-- name: remove-events
DELETE e FROM {events} e FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND ($2);

-- name: remove-keys
DELETE k FROM {keys} k FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND ($2);

-- name: set-first
UPDATE {partitions} FORCE INDEX (PRIMARY) SET first_seq = $3 WHERE stream_id = $1 AND part IN ($2);

-- name: kept-events
SELECT part, seq FROM {kept} FORCE INDEX (PRIMARY)
WHERE stream_id = $1 AND (part > $2 OR part = $2 AND seq > $3) ORDER BY part, seq LIMIT $4;

-- name: count-kept
SELECT COUNT(*) FROM {kept} FORCE INDEX (PRIMARY) WHERE stream_id = $1;

-- name: find-kept
SELECT part, seq FROM {kept} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND $2 LIMIT $3;

-- name: remove-kept
DELETE k FROM {kept} k FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND ($2);

-- name: list-erased
SELECT part, seq, ts, id, event_key, type, metadata, payload FROM {events} FORCE INDEX (PRIMARY)
WHERE stream_id = $1 AND part = $2 AND seq > $3 AND seq <= $4 AND payload IS NULL ORDER BY seq;

-- name: erase-events
UPDATE {events} FORCE INDEX (PRIMARY) SET event_key = x'', metadata = NULL, payload = NULL
WHERE stream_id = $1 AND ($2) AND payload IS NOT NULL;

-- name: delete-stream
DELETE FROM {streams} WHERE id = $1;

-- name: delete-partitions
DELETE p FROM {partitions} p FORCE INDEX (PRIMARY) WHERE stream_id = $1;

-- name: delete-group
DELETE FROM {groups} WHERE id = $1;

-- name: delete-ledgers
DELETE l FROM {ledgers} l FORCE INDEX (PRIMARY) WHERE group_id = $1;

-- name: note-deleted
INSERT INTO {deleted} (id) VALUES ($1);

-- name: list-deleted
SELECT id FROM {deleted};

-- name: remove-deleted-events
DELETE FROM {events} WHERE stream_id = $1 ORDER BY part, seq LIMIT $2;

-- name: remove-deleted-keys
DELETE FROM {keys} WHERE stream_id = $1 ORDER BY part, seq LIMIT $2;

-- name: remove-deleted-kept
DELETE FROM {kept} WHERE stream_id = $1 ORDER BY part, seq LIMIT $2;

-- name: remove-deleted-letters
DELETE FROM {rejected} WHERE group_id = $1 ORDER BY part, seq LIMIT $2;

-- name: forget-deleted
DELETE FROM {deleted} WHERE id = $1;

-- name: staged-without-stream
SELECT w.arrival FROM {pending} w LEFT JOIN {streams} s ON s.id = w.stream_id WHERE s.id IS NULL LIMIT $1;
