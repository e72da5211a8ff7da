-- Removes the retained copies of erased events. It must follow erase_events.sql in the same transaction, or the trigger
-- finish_erased won't finish those events.
-- Callers: Erase in erase.go.

DELETE FROM {kept} k WHERE k.stream_id = $1::bigint AND k.partition = $2::integer AND k.sequence = ANY ($3::bigint[])
