-- Chooses the layout of new groups, for Store.Switch: rows if $1 is true and no group has ledgers, and ledgers if $1 is
-- false. rows/start.sql reads the choice: a row in use_ledgers means ledgers.
-- Callers: chooseLayout in switch.go.

WITH to_rows AS (
    DELETE FROM {use_ledgers} WHERE $1::boolean AND NOT EXISTS (SELECT FROM {groups} g WHERE g.name IS NOT NULL AND NOT g.in_rows)
)
INSERT INTO {use_ledgers} SELECT WHERE NOT $1::boolean ON CONFLICT DO NOTHING
