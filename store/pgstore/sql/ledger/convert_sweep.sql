-- Cleans up after the ended leases of the group $1, in a separate transaction before a switch. A sweep during the copy
-- would change the result of convert_version.sql and restart the switch. Passing the maximum time makes every sweep
-- due.
-- Callers: convertProgress in ledger_convert.go.

SELECT {sweep_group}($1::bigint, 9223372036854775807)
