-- Extends leases of the group $1 in the partition $2 until $7 microseconds from now. $3 overrides the clock in tests,
-- and the arrays have each lease's sequence, fencing token and Lease.Alone. It locks the cursor, and returns only the
-- refusals, like settle.sql.
-- Callers: renew in rows_settle.go.

SELECT * FROM {renew_leases}($1::bigint, $2::integer, $3::bigint, $4::bigint[], $5::bigint[], $6::boolean[], $7::bigint)
