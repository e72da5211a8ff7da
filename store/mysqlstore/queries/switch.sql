-- Layouts, for switch.go, which explains the guard constraint. A new database gets the guard from
-- create-guarded-ledgers, whose other columns must match the migrations. An older database gets it from add-guard, and
-- until then any statement that names uses_rows fails. switch-ledgers runs under the stream lock, with the new sign as
-- $3.

-- name: create-guarded-ledgers
CREATE TABLE IF NOT EXISTS {ledgers} (
    group_id   BIGINT NOT NULL,
    part       SMALLINT NOT NULL,
    version    BIGINT NOT NULL,
    cursor_seq BIGINT NOT NULL,
    frontier   BIGINT NOT NULL,
    due_at     BIGINT NOT NULL DEFAULT 9223372036854775807,
    held_until BIGINT NOT NULL DEFAULT 0,
    ledger     LONGBLOB NOT NULL,
    uses_rows    BOOLEAN NOT NULL DEFAULT FALSE,
    PRIMARY KEY (group_id, part),
    CONSTRAINT {guard} CHECK (uses_rows = 0 OR version < 0)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

-- name: add-guard
ALTER TABLE {ledgers} ADD COLUMN uses_rows BOOLEAN NOT NULL DEFAULT FALSE, ADD CONSTRAINT {guard} CHECK (uses_rows = 0 OR version < 0);

-- name: find-guard
SELECT uses_rows FROM {ledgers} LIMIT 0;

-- name: create-ledgers-in-rows
INSERT INTO {ledgers} (group_id, part, version, cursor_seq, frontier, ledger, uses_rows) VALUES $1;

-- name: switch-ledgers
UPDATE ($2) wanted STRAIGHT_JOIN {ledgers} l FORCE INDEX (PRIMARY) ON l.group_id = $1 AND l.part = wanted.part
SET l.version = $3 * ABS(l.version), l.uses_rows = ($3 < 0);

-- name: groups-to-switch
SELECT s.name, g.name
FROM {streams} s STRAIGHT_JOIN {groups} g ON g.stream_id = s.id STRAIGHT_JOIN {ledgers} l ON l.group_id = g.id AND l.part = 0
WHERE IF(l.version < 0, -1, 1) <> $1 ORDER BY s.name, g.name;

-- name: choose-ledgers
-- While this record exists, new groups start in the Ledgers layout. No real group has this group_id.
INSERT IGNORE INTO {limits} (group_id, id, version, expires, value) VALUES (-2, 0, 0, 0, x'');

-- name: choose-rows
DELETE FROM {limits} WHERE group_id = -2 AND id = 0;

-- name: find-choice-of-ledgers
SELECT id FROM {limits} WHERE group_id = -2 AND id = 0;

-- name: touch-streams
UPDATE {streams} SET changes = changes + 1;
