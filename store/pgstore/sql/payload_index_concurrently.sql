-- Builds the same index as payload_index.sql without blocking appends. It runs on a separate connection, outside a
-- transaction.
-- Callers: buildPayloadIndex in schema_index.go.

CREATE INDEX CONCURRENTLY {=events_payload} ON {events} USING gin (payload jsonb_path_ops, metadata jsonb_path_ops)
