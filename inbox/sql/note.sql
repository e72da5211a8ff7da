INSERT INTO rheo_inbox (stream, consumer_group, handled_at, event_partition, event_id)
VALUES {rows}
ON CONFLICT DO NOTHING
RETURNING event_partition, event_id
