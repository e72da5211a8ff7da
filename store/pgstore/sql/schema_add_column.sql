-- A template for the transaction that adds one column during an upgrade. The caller replaces TABLE, COLUMN and
-- STATEMENTS, which are the lock and the migration's ALTER TABLE. It must be idempotent, because a failed migration
-- begins again. Users get the text below from Migrations, too.
-- Callers: splitIntoTransactions in schema_locks.go.

DO $column$ BEGIN
IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = $n$TABLE$n$::regclass AND attname = 'COLUMN') THEN
STATEMENTS
END IF;
END $column$;
