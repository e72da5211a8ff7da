INSERT INTO rheo_inbox (stream, consumer_group, event_partition, event_id, handled_at, token)
VALUES {rows}
ON DUPLICATE KEY UPDATE token = token
