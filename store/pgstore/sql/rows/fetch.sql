-- Leases events for the group $1 in the partitions $2, for $5 microseconds. $3 is the hash of the cached document, and
-- $4 is a fetchRequest as JSON. Unless $6 is null, it also reports whether that stream had staged events when the
-- statement started. See functions/rows/lease_in_group.sql for the other results.
--
-- The caller commits immediately to unlock the cursors, and then runs fetched.sql in the same round trip.
-- Callers: queueLease in rows_fetch.go.

SELECT has_group, new_config, new_hash, $6::bigint IS NOT NULL AND {has_pending}($6::bigint),
       skipped + must_repeat::integer, -- a nonzero count makes the consumer fetch again immediately
       missed, deleted, key_waits, suspect_due, dead, left_over, visited, last_sequences, leased
FROM {lease_in_group}($1::bigint, $2::integer[], $3::bigint, $4::text::jsonb, $5::bigint)
