-- Extends leases of the group $1 in the partition $2 until $7 microseconds from now. $3 is the test time, and the
-- arrays have each lease's sequence, claim and Lease.Alone. It locks the cursor, and returns only the problems, in the
-- same form as settle.sql.
-- Callers: renew in rows_settle.go.

SELECT * FROM {renew_leases}($1::bigint, $2::integer, $3::bigint, $4::bigint[], $5::bigint[], $6::boolean[], $7::bigint)
