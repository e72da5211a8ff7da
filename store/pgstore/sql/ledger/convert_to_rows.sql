-- Completes a switch to rows by replacing a group's ledgers with placeholders. The transaction must already have copied
-- the unfinished events, and taken the locks in queueLocks and take.sql.
--
-- The group has no leases, so its rows in the acked table are obsolete. The setting stops the trigger take_with_note
-- from incrementing the taken counter again when they are removed.
-- Callers: copyToRows in ledger_to_rows.go.

WITH removed AS (
    DELETE FROM {acked} a WHERE a.group_id = $1::bigint AND {set_local}('rheo.knows_survivors', 'on') IS NOT NULL
)
SELECT {start_rows}($1::bigint)
