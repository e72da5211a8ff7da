-- Returns the server settings that can silently break a guarantee. A new setting also needs a check in the caller. This
-- runs before the migrations, so it can't use anything in Rheo's schema.
-- Callers: findBadSettings in settings.go.

SELECT name, current_setting(name)
FROM unnest('{server_encoding, client_encoding, session_replication_role, DateStyle, bytea_output, array_nulls}'::text[]) AS name
