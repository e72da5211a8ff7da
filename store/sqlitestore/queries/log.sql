-- Streams (streams.go), partitions (transaction.go), appends (append.go) and reads (query.go, delivery.go). events.go
-- expects an event's columns in the order of the event statement.
--
-- An append detects duplicates from the number of inserted rows, and statements.go builds batches by repeating the
-- VALUES list of the two event inserts. watch.go wakes consumers when the result of count-changes changes. The last
-- three statements are incomplete, because query.go appends their conditions.

-- name: stream
SELECT id, name, config, partitions, first_log, created_at FROM {streams} WHERE name = ?;

-- name: streams
SELECT id, name, config, partitions, first_log, created_at FROM {streams} WHERE name >= ' ' ORDER BY name;

-- name: named-streams
SELECT id, name, config, partitions, first_log, created_at FROM {streams} WHERE name IN (SELECT value FROM json_each(?)) ORDER BY name;

-- name: configure-stream
UPDATE {streams} SET config = ? WHERE id = ?;

-- name: next-log
SELECT coalesce(max(first_log + partitions), 1) FROM {streams};

-- name: create-stream
INSERT INTO {streams} (name, config, partitions, first_log, created_at) VALUES (?, ?, ?, ?, ?) RETURNING id;

-- name: create-partition
INSERT INTO {partitions} (log, stream_id, partition) VALUES (?, ?, ?);

-- name: partition
SELECT p.low, p.high FROM {partitions} p JOIN {streams} s ON s.id = p.stream_id WHERE p.log = ? AND s.name = ? AND s.created_at = ?;

-- name: partitions
SELECT log, low, high FROM {partitions} WHERE stream_id = ? ORDER BY log;

-- name: partitions-of-streams
SELECT n.key, p.low, p.high FROM json_each(?) n CROSS JOIN {partitions} p ON p.stream_id = n.value ORDER BY p.log;

-- name: set-partition
UPDATE {partitions} SET low = ?, high = ? WHERE log = ?;

-- name: place-of-id
SELECT place FROM {events} WHERE id = ? AND log = ?;

-- name: find-key
SELECT place FROM {events} WHERE place > ? AND place <= ? AND key = ? LIMIT 1;

-- name: insert-events
INSERT INTO {events} (place, stream_id, log, id, timestamp, key, type, metadata, payload) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)
ON CONFLICT (id, log) DO NOTHING;

-- name: insert-indexed-events
INSERT INTO {events} (place, stream_id, log, id, timestamp, key, type, metadata, payload, is_indexed) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, 1)
ON CONFLICT (id, log) DO NOTHING;

-- name: delete-events
DELETE FROM {events} WHERE place > ? AND place < ?;

-- name: event
SELECT place, id, timestamp, key, type, metadata, payload FROM {events} WHERE place = ?;

-- name: read
SELECT place, id, timestamp, key, type, metadata, payload FROM {events}
 WHERE place > ? AND place <= ? AND payload <> '' ORDER BY place LIMIT ?;

-- name: keys
SELECT place, id, timestamp, key, '', NULL, '' FROM {events} WHERE place >= ? AND place <= ?;

-- name: leased-events
SELECT place, id, timestamp, key, type, metadata, payload FROM {events} WHERE place >= ? AND place <= ? ORDER BY place;

-- name: timestamp
SELECT timestamp FROM {events} WHERE place = ?;

-- name: count-signals
UPDATE {streams} SET signals = signals + ? WHERE id = ?;

-- name: count-changes
SELECT n.key, (SELECT coalesce(s.signals + sum(p.high), 0) FROM {streams} s JOIN {partitions} p ON p.stream_id = s.id WHERE s.name = n.value)
  FROM json_each(?) n;

-- name: data-version
PRAGMA data_version;

-- name: events
SELECT place, id, timestamp, key, type, metadata, payload FROM {events} WHERE

-- name: events-without-payload
SELECT place, id, timestamp, key, type, metadata, 'null' FROM {events} WHERE

-- name: events-by-key
SELECT place, id, timestamp, key, type, metadata, payload FROM {events} INDEXED BY {events_by_key} WHERE is_indexed = 1 AND
