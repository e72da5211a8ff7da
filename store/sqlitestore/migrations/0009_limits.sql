-- The times before which the keys of a group get nothing: its rates, throttles and the pauses of keys. store.LimitRecord explains the columns.

CREATE TABLE {limits} (
  group_id INTEGER NOT NULL,
  id       INTEGER NOT NULL,
  version  INTEGER NOT NULL,
  expires  INTEGER NOT NULL,
  value    TEXT NOT NULL,
  PRIMARY KEY (group_id, id)
) WITHOUT ROWID;

CREATE INDEX {limits_by_expiry} ON {limits} (group_id, expires);

INSERT INTO {schema} (version) VALUES (9), (-9);
