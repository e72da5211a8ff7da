-- What the store reads about its database: the file (sqlitestore.go), the migrations (schema.go), harmful settings
-- (settings.go) and the journal (files.go). These statements change nothing. They can run before the migrations, so
-- they must work on each version of the schema.

-- name: file
SELECT coalesce(file, '') FROM pragma_database_list WHERE name = 'main';

-- name: count-tables
SELECT count(*) FROM sqlite_master WHERE type = 'table' AND name = ?;

-- name: schema-version
-- The row -N says that migration N only added things.
SELECT coalesce(max(version), 0), coalesce(max(CASE WHEN -version NOT IN (SELECT version FROM {schema}) THEN version END), 0)
FROM {schema};

-- name: settings
SELECT coalesce(d.file, ''), j.journal_mode, e.encoding FROM pragma_database_list d, pragma_journal_mode j, pragma_encoding e WHERE d.name = 'main';

-- name: any-stream
SELECT 1 FROM {streams} LIMIT 1;

-- name: journal-mode
PRAGMA journal_mode;
