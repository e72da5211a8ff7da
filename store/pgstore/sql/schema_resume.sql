-- Ends the pause of schema_pause.sql, in the last transaction of a migration. The reason must be the same in both
-- files. It tells this pause from that of an operator, which stays. Users get the text below from Migrations, too.
-- Callers: splitIntoTransactions in schema_locks.go.

UPDATE {groups} SET config = config - 'paused' - 'paused_until' WHERE config ->> 'paused' = 'the schema is being migrated';
