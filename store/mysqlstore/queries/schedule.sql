-- Scheduled events, for schedule.go and deletion.go. Some of these statements also run in users' transactions. $1 is
-- usually the stream's ID, and "given" is a derived table of keys and names. Replacing an event gives it a new version.
-- append_scheduled.go checks the versions and deletes the rows in the transaction that appends them, so that no event
-- is appended twice.

-- name: schedule
INSERT INTO {scheduled} (stream_id, event_key, name, due, version, bytes, part, ts, id, type, metadata, payload) VALUES $1
ON DUPLICATE KEY UPDATE due = VALUES(due), version = VALUES(version), bytes = VALUES(bytes), part = VALUES(part), ts = VALUES(ts),
    id = VALUES(id), type = VALUES(type), metadata = VALUES(metadata), payload = VALUES(payload);

-- name: reserve-name
-- Inserts a placeholder so that there is a row to lock. Searching for a missing row would lock the gap around it, and
-- users' transactions could then deadlock when they schedule other events.
INSERT INTO {scheduled} (stream_id, event_key, name, due, version, bytes, part, ts, id, type, payload)
VALUES ($1, $2, $3, 9223372036854775807, x'', 0, 0, 0, x'', x'', x'') ON DUPLICATE KEY UPDATE bytes = bytes;

-- name: lock-scheduled
SELECT given.number, w.id, w.version
FROM ($2) given STRAIGHT_JOIN {scheduled} w FORCE INDEX (PRIMARY) ON w.stream_id = $1 AND w.event_key = given.event_key AND w.name = given.name
FOR UPDATE;

-- name: scheduled-among
($2) given STRAIGHT_JOIN {scheduled} w FORCE INDEX (PRIMARY) ON w.stream_id = $1 AND w.event_key = given.event_key AND w.name = given.name
WHERE w.version = given.version $3;

-- name: still-scheduled
SELECT given.number FROM $1;

-- name: remove-scheduled
DELETE w FROM ($2) given STRAIGHT_JOIN {scheduled} w FORCE INDEX (PRIMARY) ON w.stream_id = $1 AND w.event_key = given.event_key AND w.name = given.name;

-- name: scheduled-between
{scheduled} FORCE INDEX (by_due) WHERE stream_id = $1 AND (due > $2 OR due = $2 AND version > $3) AND due <= $4 ORDER BY due, version LIMIT $5;

-- name: scheduled-sizes
SELECT bytes FROM $1;

-- name: scheduled
SELECT part, 0, ts, id, event_key, type, metadata, payload, name, due, version FROM $1;

-- name: next-scheduled
-- The row with the empty name carries the current time. Without stream_id in the ORDER BY, MySQL would sort all of the
-- stream's scheduled events.
SELECT s.name, (SELECT w.due FROM {scheduled} w FORCE INDEX (by_due) WHERE w.stream_id = s.id ORDER BY w.stream_id, w.due LIMIT 1)
FROM {streams} s WHERE s.name IN ($1)
UNION ALL
SELECT x'', $2;

-- name: count-scheduled
SELECT COUNT(*) FROM {scheduled} WHERE stream_id = $1;

-- name: remove-deleted-scheduled
DELETE FROM {scheduled} WHERE stream_id = $1 ORDER BY event_key, name LIMIT $2;

-- name: scheduled-without-stream
-- A user's transaction can commit scheduled events after their stream has been deleted. Finding them may scan the whole
-- index, so only a deletion does it.
SELECT w.stream_id FROM (SELECT DISTINCT stream_id FROM {scheduled}) w LEFT JOIN {streams} s ON s.id = w.stream_id WHERE s.id IS NULL;
