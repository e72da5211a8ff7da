DO $column$ BEGIN
IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = $n$TABLE$n$::regclass AND attname = 'COLUMN') THEN
STATEMENTS
END IF;
END $column$;
