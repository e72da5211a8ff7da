-- Returns the settings that can break a promise without an error. The caller judges each by its name, so a new one
-- needs a check there. It runs before the migrations, so it can use nothing of the schema.
-- Callers: findBadSettings in settings.go.

SELECT name, current_setting(name)
FROM unnest('{server_encoding, client_encoding, session_replication_role, DateStyle, bytea_output, array_nulls}'::text[]) AS name
