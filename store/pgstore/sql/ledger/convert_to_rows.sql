-- The last statement of a switch to rows: replaces the ledgers of a group with stand-ins. The same transaction must
-- have copied the open events, and taken the locks of queueLocks and take.sql.
--
-- The group has no leases, so its notes finish nothing. To remove them must not change the counter taken again; see
-- take_with_note.
-- Callers: copyToRows in ledger_to_rows.go.

WITH removed AS (
    DELETE FROM {acked} a WHERE a.group_id = $1::bigint AND {set_local}('rheo.knows_survivors', 'on') IS NOT NULL
)
SELECT {start_rows}($1::bigint)
