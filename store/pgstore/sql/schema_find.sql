-- Returns the schema in which search_path finds the table $1, or else the one in which it would be created.
-- Callers: tryLockSchema in schema_change.go.

SELECT coalesce(
    (SELECT n.nspname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = to_regclass($1::text)),
    current_schema(), '')::text
