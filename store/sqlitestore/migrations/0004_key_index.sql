-- The events of streams with IndexKeys are in an index by key. Like every index, it ends with the place.

ALTER TABLE {events} ADD COLUMN is_indexed INTEGER NOT NULL DEFAULT 0;

CREATE INDEX {events_by_key} ON {events} (stream_id, key) WHERE is_indexed = 1;

INSERT INTO {schema} (version) VALUES (4);
