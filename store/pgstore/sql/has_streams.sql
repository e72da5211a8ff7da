-- Distinguishes a new installation, where storeparts.SettingsCheck refuses harmful server settings, from one in use,
-- where it only logs them. It runs before the migrations, so it must work with every schema version.
-- Callers: hasStreams in settings.go.

SELECT EXISTS (SELECT FROM {streams})
