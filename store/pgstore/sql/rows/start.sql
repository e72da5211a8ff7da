-- Gives a new group the row layout, unless ledger/choose_layout.sql has selected ledgers. It follows group_create.sql,
-- and must leave an existing group alone, so it uses xmin to check that this transaction created the row.
-- Callers: ensureGroup in groups.go.

SELECT {start_rows}(g.id) FROM {groups} g
WHERE g.id = $1::bigint AND g.xmin = pg_current_xact_id()::xid AND NOT EXISTS (SELECT FROM {use_ledgers})
