-- Ends leases of the group $1 in the partition $2, and returns only the refusals. $3 overrides the clock in tests. The
-- arrays have each store.Settlement's sequence, fencing token, After, outcome, delay, reason and Held, in ascending
-- order of sequence. Unless all are acknowledgements, the commit is asynchronous and confirm.sql must follow.
-- Callers: settle in rows_settle.go.

SELECT * FROM {settle_events}(
    $1::bigint, $2::integer, $3::bigint, $4::bigint[], $5::bigint[], $6::bigint[], $7::text[], $8::bigint[], $9::text[], $10::boolean[])
