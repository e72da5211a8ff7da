SELECT event_partition, event_id FROM rheo_inbox
WHERE stream = ? AND consumer_group = ? AND token = ? AND (event_partition, event_id) IN ({rows})
