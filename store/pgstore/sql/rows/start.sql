-- Puts a new group into rows, unless ledger/choose_layout.sql has chosen ledgers. It follows group_create.sql, and must
-- leave an existing group alone: xmin shows whether this transaction has created the row. Nobody reads the result.
-- Callers: ensureGroup in groups.go.

SELECT {start_rows}(g.id) FROM {groups} g
WHERE g.id = $1::bigint AND g.xmin = pg_current_xact_id()::xid AND NOT EXISTS (SELECT FROM {use_ledgers})
