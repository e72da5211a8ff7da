-- Returns a storeparts.SchemaVersion: the latest migration, and the latest that a program is required to know. A row with
-- version -N marks migration N as purely additive. The last column says whether row-level security may be hiding rows
-- of the table $1. This runs before the migrations, so it must work with every schema version.
-- Callers: querySchemaState in schema.go.

SELECT coalesce(max(version), 0), coalesce(max(version) FILTER (WHERE -version NOT IN (SELECT version FROM {migrations})), 0),
       row_security_active($1::text)
FROM {migrations}
