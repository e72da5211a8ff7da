-- Removes the kept copies of erased events. It must follow erase_events.sql in the same transaction: only then does the
-- trigger finish_erased finish them for the groups in rows. Erase counts the deleted rows.
-- Callers: Erase in erase.go.

DELETE FROM {kept} k WHERE k.stream_id = $1::bigint AND k.partition = $2::integer AND k.sequence = ANY ($3::bigint[])
