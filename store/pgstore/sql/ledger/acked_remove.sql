-- Removes acknowledgement notes, in the transaction that has locked their ledger and finished their events. $1 has
-- their locations from acked.sql. The setting disables the trigger take_with_note, which is meant for older processes
-- and would make other handlers' commits fail at REPEATABLE READ and above.
-- Callers: queueRemoveNotes in ledger_notes.go.

DELETE FROM {acked} a
WHERE a.ctid = ANY ($1::text[]::tid[]) AND a.group_id + 0 = $2::bigint AND a.partition + 0 = $3::integer AND a.sequence + 0 = ANY ($4::bigint[])
  AND (SELECT {set_local}('rheo.knows_survivors', 'on')) IS NOT NULL
