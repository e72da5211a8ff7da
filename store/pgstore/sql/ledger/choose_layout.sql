-- Sets the layout for new groups: ledgers if $1 is false, and rows if $1 is true and no group still uses ledgers. A row
-- in use_ledgers selects ledgers; see rows/start.sql.
-- Callers: chooseLayout in switch.go.

WITH to_rows AS (
    DELETE FROM {use_ledgers} WHERE $1::boolean AND NOT EXISTS (SELECT FROM {groups} g WHERE g.name IS NOT NULL AND NOT g.in_rows)
)
INSERT INTO {use_ledgers} SELECT WHERE NOT $1::boolean ON CONFLICT DO NOTHING
