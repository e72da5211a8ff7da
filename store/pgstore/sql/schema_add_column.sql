-- A template for the transaction that adds one column during an upgrade. The caller replaces TABLE, COLUMN and
-- STATEMENTS, which stands for the lock and the migration's ALTER TABLE. It must be idempotent, because a failed
-- migration starts over. The text below is part of the output of Migrations.
-- Callers: splitIntoTransactions in schema_locks.go.

DO $column$ BEGIN
IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = $n$TABLE$n$::regclass AND attname = 'COLUMN') THEN
STATEMENTS
END IF;
END $column$;
