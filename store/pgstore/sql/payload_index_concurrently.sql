CREATE INDEX CONCURRENTLY {=events_payload} ON {events} USING gin (payload jsonb_path_ops, metadata jsonb_path_ops)
