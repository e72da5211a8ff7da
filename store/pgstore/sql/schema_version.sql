-- Returns a storekit.SchemaVersion: the latest migration, and the latest that a program must know. The row -N says that
-- migration N only added things. The last column says whether row security may hide rows of the table $1. It runs
-- before the migrations, so it must work on each version of the schema.
-- Callers: querySchemaState in schema.go.

SELECT coalesce(max(version), 0), coalesce(max(version) FILTER (WHERE -version NOT IN (SELECT version FROM {migrations})), 0),
       row_security_active($1::text)
FROM {migrations}
