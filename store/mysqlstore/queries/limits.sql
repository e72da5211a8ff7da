-- The opaque records of store.LimitKeeper, for limits.go. Reads take no locks, because swap-limits compares versions.
-- The table also holds heartbeats (heartbeats.go) and lease rows (lease_rows.sql) under IDs that no group has, so every
-- statement must restrict itself to one group_id.

-- name: read-limits
SELECT id, version, expires, value FROM {limits} FORCE INDEX (PRIMARY) WHERE group_id = $1 AND id IN ($2);

-- name: latest-limits
SELECT id, version, expires, value FROM {limits} FORCE INDEX (by_expiry) WHERE group_id = $1 ORDER BY expires DESC LIMIT $2;

-- name: swap-limits
-- One list of expected versions serves all rows, because a random version can only match its own record. The version is
-- assigned last, since each assignment sees the earlier ones.
INSERT INTO {limits} (group_id, id, version, expires, value) VALUES $1
ON DUPLICATE KEY UPDATE expires = IF(version IN ($2), VALUES(expires), expires), value = IF(version IN ($2), VALUES(value), value),
    version = IF(version IN ($2), VALUES(version), version);

-- name: expired-limits
SELECT id FROM {limits} FORCE INDEX (by_expiry) WHERE group_id = $1 AND expires <= $2 ORDER BY expires LIMIT $3;

-- name: remove-limits
-- Locks rows in primary key order, as swap-limits does.
DELETE l FROM {limits} l FORCE INDEX (PRIMARY) WHERE group_id = $1 AND id IN ($2) AND expires <= $3;

-- name: remove-deleted-limits
DELETE FROM {limits} WHERE group_id = $1 ORDER BY id LIMIT $2;

-- name: save-heartbeat
INSERT INTO {limits} (group_id, id, version, expires, value) VALUES $1
ON DUPLICATE KEY UPDATE version = VALUES(version), expires = VALUES(expires), value = VALUES(value);

-- name: confirm
-- A minimal write, for Confirm in streams.go. The migration 0012_one_layout deletes ID 0 of this group_id.
INSERT INTO {limits} (group_id, id, version, expires, value) VALUES (-2, $1, 1, 0, x'') ON DUPLICATE KEY UPDATE version = version + 1;
