-- Tells a new installation from one in use, for storekit.SettingsCheck. A harmful setting of the server is refused if
-- this is false, and otherwise only logged. It runs before the migrations, so it must work on each version of the
-- schema.
-- Callers: hasStreams in settings.go.

SELECT EXISTS (SELECT FROM {streams})
