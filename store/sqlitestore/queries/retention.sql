-- Statements that remove events, for trim.go and deletion.go. trim-events spares only dead letters and kept events, so
-- keep-events must mark the open events first.
--
-- A deletion renames its target, and then repeats the remove-deleted-* statements while has-deleted is true, so
-- has-deleted must find exactly what they remove. The rows with the highest IDs stay, so that no ID is reused.

-- name: trim-events
DELETE FROM {events}
 WHERE place > ? AND place <= ? AND stream_id > 0
   AND place NOT IN (SELECT place FROM {dead_letters} WHERE group_id IN (SELECT id FROM {groups} WHERE stream_id = ?) AND place > ? AND place <= ?);

-- name: keep-events
UPDATE {events} SET log = -place, stream_id = -stream_id WHERE place > ? AND place <= ? AND stream_id > 0;

-- name: kept-events
-- Uses the timestamp index. The last column tells whether the event is a dead letter.
SELECT timestamp, place, EXISTS (SELECT 1 FROM {groups} g JOIN {dead_letters} d ON d.group_id = g.id WHERE g.stream_id = ? AND d.place = e.place)
  FROM {events} e WHERE stream_id = -? AND (timestamp, place) > (?, ?) ORDER BY timestamp, place LIMIT ?;

-- name: count-kept
SELECT count(*) FROM {events} WHERE stream_id = -?;

-- name: kept-by-id
-- The unary plus keeps SQLite from scanning all kept events through the timestamp index.
SELECT place FROM {events} WHERE id IN (SELECT value FROM json_each(?)) AND +stream_id = -? LIMIT ?;

-- name: kept-by-key
SELECT place FROM {events} WHERE key IN (SELECT value FROM json_each(?)) AND stream_id = -? LIMIT ?;

-- name: erase-events
UPDATE {events} SET key = '', metadata = NULL, payload = '' WHERE place >= ? AND place <= ? AND payload <> '';

-- name: delete-stream
UPDATE {streams} SET name = char(10) || id WHERE id = ? AND name >= ' ';

-- name: delete-partitions
DELETE FROM {partitions} WHERE stream_id = ?;

-- name: delete-group
UPDATE {groups} SET name = char(10) || id WHERE id = ? AND name >= ' ';

-- name: delete-ledgers
DELETE FROM {ledgers} WHERE group_id = ?;

-- name: has-deleted
SELECT EXISTS (SELECT 1 FROM {streams} WHERE name < ' ' AND id < (SELECT max(id) FROM {streams}))
    OR EXISTS (SELECT 1 FROM {groups} WHERE name < ' ' AND id < (SELECT max(id) FROM {groups}))
    OR EXISTS (SELECT 1 FROM {groups} g CROSS JOIN {limits} l ON l.group_id = g.id WHERE g.name < ' ')
    OR EXISTS (SELECT 1 FROM {streams} s CROSS JOIN {events} e ON e.place >= s.first_log << 40 AND e.place < (s.first_log + s.partitions) << 40
                WHERE s.name < ' ')
    OR EXISTS (SELECT 1 FROM {scheduled} WHERE stream_id IN (SELECT id FROM {streams} WHERE name < ' '))
    OR EXISTS (SELECT 1 FROM {groups} g CROSS JOIN {dead_letters} d ON d.group_id = g.id WHERE g.name < ' ');

-- name: remove-deleted-events
DELETE FROM {events} WHERE place IN (
  SELECT e.place FROM {streams} s CROSS JOIN {events} e ON e.place >= s.first_log << 40 AND e.place < (s.first_log + s.partitions) << 40
   WHERE s.name < ' ' LIMIT ?);

-- name: remove-deleted-letters
DELETE FROM {dead_letters} WHERE (group_id, place) IN (
  SELECT d.group_id, d.place FROM {groups} g CROSS JOIN {dead_letters} d ON d.group_id = g.id WHERE g.name < ' ' LIMIT ?);

-- name: remove-deleted-streams
DELETE FROM {streams} WHERE name < ' ' AND id < (SELECT max(id) FROM {streams});

-- name: remove-deleted-groups
DELETE FROM {groups} WHERE name < ' ' AND id < (SELECT max(id) FROM {groups});

-- name: list-erased
SELECT place, id, timestamp, key, type, metadata, payload FROM {events} WHERE place > ? AND place <= ? AND payload = '' ORDER BY place;
