-- Scheduled events, for schedule.go and deletion.go. Replacing an event gives it a new version. The transaction that
-- appends due events also checks their versions and deletes their rows, so that no event is appended twice. The
-- scheduled and find-ids statements must start with the columns that events.go scans.

-- name: schedule
INSERT OR REPLACE INTO {scheduled} (stream_id, key, name, due, version, partition, id, timestamp, type, metadata, payload)
VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?);

-- name: find-scheduled
SELECT rowid, id FROM {scheduled} WHERE stream_id = ? AND key = ? AND name = ? AND ? IN ('', version);

-- name: unschedule
DELETE FROM {scheduled} WHERE rowid IN (SELECT value FROM json_each(?));

-- name: scheduled
SELECT 0, id, timestamp, key, type, metadata, payload, name, due, version, partition FROM {scheduled}
 WHERE stream_id = ? AND (due, version) > (?, ?) AND due <= ? ORDER BY due, version;

-- name: next-scheduled
SELECT s.name, (SELECT min(due) FROM {scheduled} WHERE stream_id = s.id)
  FROM json_each(?) n CROSS JOIN {streams} s ON s.name = n.value;

-- name: count-scheduled
SELECT count(*) FROM {scheduled} WHERE stream_id = ?;

-- name: find-ids
SELECT e.place, e.id, e.timestamp, e.key, e.type, e.metadata, e.payload
  FROM json_each(?) n CROSS JOIN {events} e ON e.id = n.value AND e.log = ?;

-- name: remove-deleted-scheduled
DELETE FROM {scheduled} WHERE rowid IN (SELECT rowid FROM {scheduled} WHERE stream_id IN (SELECT id FROM {streams} WHERE name < ' ') LIMIT ?);
