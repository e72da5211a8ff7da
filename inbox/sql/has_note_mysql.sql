SELECT TRUE FROM rheo_inbox WHERE stream = ? AND consumer_group = ? AND event_partition = ? AND event_id = ?
