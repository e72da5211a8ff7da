-- The opaque records of store.LimitKeeper, for limits.go. swap-limit is a compare-and-swap, which has failed if it
-- changes no row. heartbeats.go also stores its records here, under an ID that no group has.

-- name: read-limits
SELECT l.id, l.version, l.expires, l.value FROM json_each(?) n CROSS JOIN {limits} l ON l.group_id = ? AND l.id = n.value;

-- name: latest-limits
SELECT id, version, expires, value FROM {limits} INDEXED BY {limits_by_expiry} WHERE group_id = ? ORDER BY expires DESC LIMIT ?;

-- name: swap-limit
INSERT INTO {limits} (group_id, id, version, expires, value) VALUES (?, ?, ?, ?, ?)
  ON CONFLICT (group_id, id) DO UPDATE SET version = excluded.version, expires = excluded.expires, value = excluded.value WHERE version = ?;

-- name: has-expired-limits
SELECT EXISTS (SELECT 1 FROM {limits} INDEXED BY {limits_by_expiry} WHERE group_id = ? AND expires <= ?);

-- name: remove-limits
DELETE FROM {limits} WHERE (group_id, id) IN (
  SELECT group_id, id FROM {limits} INDEXED BY {limits_by_expiry} WHERE group_id = ? AND expires <= ? LIMIT ?);

-- name: remove-deleted-limits
DELETE FROM {limits} WHERE (group_id, id) IN (
  SELECT l.group_id, l.id FROM {groups} g CROSS JOIN {limits} l ON l.group_id = g.id WHERE g.name < ' ' LIMIT ?);

-- name: save-heartbeat
INSERT OR REPLACE INTO {limits} (group_id, id, version, expires, value) VALUES (?, ?, ?, ?, ?);
