-- Leases events for the group $1 in the partitions $2, for $5 microseconds. $3 is the hash of the cached document, and
-- $4 a fetchRequest as JSON. functions/rows/lease_events.sql has the rules and the results. The caller commits at once,
-- which unlocks the cursors, and then runs fetched.sql in the same round trip.
-- Unless $6 is null, it reports whether that stream had staged events when the statement began.
-- Callers: queueLease in rows_fetch.go.

SELECT is_in_rows, new_config, new_hash, $6::bigint IS NOT NULL AND {has_pending}($6::bigint),
       skipped + must_repeat::integer, -- see store.FetchReport.Skipped
       missed, deleted, key_waits, suspect_due, dead, left_over, visited, last_sequences, leased
FROM {lease_events}($1::bigint, $2::integer[], $3::bigint, $4::text::jsonb, $5::bigint)
