-- If many events wait for a time or behind their key, they leave the ledger for rows. Package waiting explains the columns.

CREATE TABLE {waiting} (
  set_id    INTEGER NOT NULL,
  group_id  INTEGER NOT NULL,
  partition INTEGER NOT NULL,
  first     INTEGER NOT NULL,
  last      INTEGER NOT NULL,
  lane      INTEGER NOT NULL,
  rank      INTEGER NOT NULL,
  turn      INTEGER NOT NULL,
  due       INTEGER NOT NULL,
  attempt   INTEGER NOT NULL,
  reason    TEXT NOT NULL
);

CREATE UNIQUE INDEX {waiting_by_sequence} ON {waiting} (set_id, last);

CREATE INDEX {waiting_by_lane} ON {waiting} (set_id, lane, rank, last);

CREATE INDEX {waiting_by_turn} ON {waiting} (set_id, turn, last) WHERE turn > 0;

INSERT INTO {schema} (version) VALUES (6), (-6);
