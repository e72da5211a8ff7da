-- Saves a process's heartbeat in the limits table, under the group ID storeparts.HeartbeatGroup. Only that process
-- writes the record, so no compare-and-swap is needed. limits_latest.sql reads heartbeats, and limits_remove.sql
-- removes them.
-- Callers: SaveHeartbeat in heartbeats.go.

INSERT INTO {limits} (group_id, id, version, expires, value) VALUES ($1::bigint, $2::bigint, $3::bigint, $4::bigint, $5::text)
ON CONFLICT (group_id, id) DO UPDATE SET version = excluded.version, expires = excluded.expires, value = excluded.value
