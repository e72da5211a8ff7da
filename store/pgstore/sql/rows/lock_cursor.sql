-- Locks the cursor of group $1 in partition $2 as a repair does, which waits for any fetch that is leasing events there.
-- Callers: rows_lock.go, rows_repair.go.

SELECT FROM {lock_for_repair}($1::bigint, $2::integer)
