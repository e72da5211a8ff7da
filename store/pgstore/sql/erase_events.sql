-- Erases events in the log, after erase_lock.sql. The rows remain, so that their IDs stay taken. It fires the trigger
-- finish_erased, which requires it to run before erase_kept.sql.
-- Callers: Erase in erase.go.

UPDATE {events} e SET key = '', metadata = NULL, payload = NULL
WHERE e.stream_id = $1::bigint AND e.partition = $2::integer AND e.sequence = ANY ($3::bigint[]) AND e.payload IS NOT NULL
