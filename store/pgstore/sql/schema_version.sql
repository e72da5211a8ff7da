-- Returns the latest migration or 0, and whether row-level security may be hiding rows of the table $1. This runs before
-- the migrations, so it must work with every schema version.
-- Callers: querySchemaState in schema.go.

SELECT coalesce(max(version), 0), row_security_active($1::text) FROM {migrations} WHERE version > 0
