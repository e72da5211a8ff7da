-- The records of store.LimitKeeper, for limits.go. The store never looks into a value. A read takes no lock, because
-- swap-limits compares the versions. The table also has heartbeats (heartbeats.go), lease rows (lease_rows.sql) and the
-- choice of the layout (switch.sql), under IDs that no group has. So each statement must keep to its group_id.

-- name: read-limits
SELECT id, version, expires, value FROM {limits} FORCE INDEX (PRIMARY) WHERE group_id = $1 AND id IN ($2);

-- name: latest-limits
SELECT id, version, expires, value FROM {limits} FORCE INDEX (by_expiry) WHERE group_id = $1 ORDER BY expires DESC LIMIT $2;

-- name: swap-limits
-- Versions are random, so a version among the replaced ones can only be that of its own record. The version comes last, because each
-- assignment sees the earlier ones.
INSERT INTO {limits} (group_id, id, version, expires, value) VALUES $1
ON DUPLICATE KEY UPDATE expires = IF(version IN ($2), VALUES(expires), expires), value = IF(version IN ($2), VALUES(value), value),
    version = IF(version IN ($2), VALUES(version), version);

-- name: expired-limits
SELECT id FROM {limits} FORCE INDEX (by_expiry) WHERE group_id = $1 AND expires <= $2 ORDER BY expires LIMIT $3;

-- name: remove-limits
-- It locks in the order of the primary key, like swap-limits.
DELETE l FROM {limits} l FORCE INDEX (PRIMARY) WHERE group_id = $1 AND id IN ($2) AND expires <= $3;

-- name: remove-deleted-limits
DELETE FROM {limits} WHERE group_id = $1 ORDER BY id LIMIT $2;

-- name: save-heartbeat
INSERT INTO {limits} (group_id, id, version, expires, value) VALUES $1
ON DUPLICATE KEY UPDATE version = VALUES(version), expires = VALUES(expires), value = VALUES(value);

-- name: confirm
-- The smallest write, for Confirm in streams.go. The ID 0 belongs to switch.sql.
INSERT INTO {limits} (group_id, id, version, expires, value) VALUES (-2, $1, 1, 0, x'') ON DUPLICATE KEY UPDATE version = version + 1;
