-- Erases events in the log, after erase_lock.sql in the same transaction. The rows stay, so that their IDs remain
-- taken. It fires the trigger finish_erased, which needs it to come before erase_kept.sql. Erase counts the changed
-- rows.
-- Callers: Erase in erase.go.

UPDATE {events} e SET key = '', metadata = NULL, payload = NULL
WHERE e.stream_id = $1::bigint AND e.partition = $2::integer AND e.sequence = ANY ($3::bigint[]) AND e.payload IS NOT NULL
