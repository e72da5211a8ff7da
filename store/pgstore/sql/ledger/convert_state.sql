-- Returns the layout and the document of a group, and the time, for a switch. It takes no lock. No row means that the
-- group was deleted, and another layout than expected makes the switch begin again (checkLayout).
-- Callers: queueState in ledger_convert.go.

SELECT g.in_rows, g.config::text, {store_time}($2::bigint) FROM {groups} g WHERE g.id = $1::bigint AND g.name IS NOT NULL
