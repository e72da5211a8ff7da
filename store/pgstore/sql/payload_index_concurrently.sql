-- Builds the index of Options.PayloadIndex while appends go on. It runs outside a transaction, on a connection of its
-- own. payload_index.sql must create the same index. It serves the conditions with @> in query_where.go.
-- Callers: buildPayloadIndex in schema_index.go.

CREATE INDEX CONCURRENTLY {=events_payload} ON {events} USING gin (payload jsonb_path_ops, metadata jsonb_path_ops)
