-- Scheduled events wait here until they are appended.

CREATE TABLE {scheduled} (
  stream_id INTEGER NOT NULL,
  key       TEXT NOT NULL,
  name      TEXT NOT NULL,
  due       INTEGER NOT NULL,
  version   TEXT NOT NULL,
  partition INTEGER NOT NULL,
  id        TEXT NOT NULL,
  timestamp INTEGER NOT NULL, -- the year 1 if the event has none
  type      TEXT NOT NULL,
  metadata  TEXT,
  payload   TEXT NOT NULL
);

CREATE UNIQUE INDEX {scheduled_by_name} ON {scheduled} (stream_id, key, name);

CREATE INDEX {scheduled_by_time} ON {scheduled} (stream_id, due, version);

INSERT INTO {schema} (version) VALUES (5), (-5);
