-- Read-only statements about the database itself, for sqlitestore.go, schema.go, settings.go and files.go. They can run
-- before the migrations, so they must work on every version of the schema.

-- name: file
SELECT coalesce(file, '') FROM pragma_database_list WHERE name = 'main';

-- name: count-tables
SELECT count(*) FROM sqlite_master WHERE type = 'table' AND name = ?;

-- name: list-tables
SELECT name FROM sqlite_master WHERE type = 'table';

-- name: schema-version
SELECT coalesce(max(version), 0) FROM {schema} WHERE version > 0;

-- name: settings
SELECT coalesce(d.file, ''), j.journal_mode, e.encoding FROM pragma_database_list d, pragma_journal_mode j, pragma_encoding e WHERE d.name = 'main';

-- name: any-stream
SELECT 1 FROM {streams} LIMIT 1;

-- name: journal-mode
PRAGMA journal_mode;
