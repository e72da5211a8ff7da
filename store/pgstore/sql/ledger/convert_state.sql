-- Returns a group's layout and document, and the current time, without a lock. No row means that the group was deleted.
-- Callers: queueState in ledger_convert.go.

SELECT g.in_rows, g.config::text, {store_time}($2::bigint) FROM {groups} g WHERE g.id = $1::bigint AND g.name IS NOT NULL
