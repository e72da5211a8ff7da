-- Reads the cursor and the count of missed events for the group $1 in the partition $2, from which a switch to ledgers
-- starts the new ledger. It needs no lock, because the switch checks convert_version.sql before committing.
-- Callers: copyToLedgers in ledger_from_rows.go.

SELECT c.cursor, c.missed FROM {find_cursor}($1::bigint, $2::integer) c
