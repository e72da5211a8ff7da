-- Reads the cursor of the group $1 in the partition $2, and its count of missed events. A switch to ledgers begins the
-- new ledger with them. It needs no lock, because the switch compares convert_version.sql before it commits.
-- Callers: copyToLedgers in ledger_from_rows.go.

SELECT c.cursor, c.missed FROM {find_cursor}($1::bigint, $2::integer) c
