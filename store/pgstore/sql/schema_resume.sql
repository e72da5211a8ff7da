-- Ends the pause from schema_pause.sql, in a migration's last transaction. Both files must use the same reason, which
-- distinguishes this pause from an operator's. The text below is part of the output of Migrations.
-- Callers: splitIntoTransactions in schema_locks.go.

UPDATE {groups} SET config = config - 'paused' - 'paused_until' WHERE config ->> 'paused' = 'the schema is being migrated';
