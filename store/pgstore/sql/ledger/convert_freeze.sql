-- Locks the cursors and leases of the group $1 in the partitions $2, and makes its placeholder ledgers writable, for a
-- switch to ledgers. It must follow convert_lock.sql and lock.sql.
-- Callers: queueLocks in ledger_convert.go.

SELECT {freeze_rows}($1::bigint, n) IS NULL FROM unnest($2::integer[]) AS n
