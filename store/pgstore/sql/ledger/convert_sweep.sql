-- Cleans up after the ended leases of the group $1, in a separate transaction before a layout switch. Doing so during
-- the copy would change convert_version.sql's result and restart the switch. The maximum time forces the cleanup.
-- Callers: convertProgress in ledger_convert.go.

SELECT {sweep_group}($1::bigint, 9223372036854775807)
