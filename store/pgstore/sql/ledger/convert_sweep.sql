-- Cleans up after the ended leases of the group $1, in a transaction of its own before a switch. A sweep during the
-- copy would change convert_version.sql, and the switch would begin again. The largest time makes each sweep due.
-- Callers: convertProgress in ledger_convert.go.

SELECT {sweep_group}($1::bigint, 9223372036854775807)
