-- The statements that find tables and streams, and claim rows. read.sql explains the placeholders.

-- name: probe
SELECT {:state}, progress FROM {table} WHERE 1 = 0

-- name: probe_mysql
SELECT j.stream_id, j.batch_id, k.job_id FROM {table} j, {keys} k WHERE 1 = 0

-- name: probe_old
SELECT job_key, consumer_group, cancel_requested, event_sequence FROM {table} WHERE 1 = 0

-- name: lock_schema
-- Makes processes that create tables on PostgreSQL take turns. The number spells "rheojobs".
SELECT pg_advisory_xact_lock(8243950659837321843)

-- name: find_streams_postgres
-- Returns the columns of a StreamRow.
SELECT name, id, (extract(epoch FROM created_at) * 1000000)::bigint, partitions, config::text FROM {streams} WHERE name IN ({list})

-- name: find_streams_mysql
SELECT name, id, created_at, 0, config FROM {streams} WHERE name IN ({list})

-- name: find_streams_sqlite
SELECT name, id, created_at, partitions, config FROM {streams} WHERE name IN ({list})

-- name: find_groups
SELECT s.name, g.config FROM {streams} s JOIN {groups} g ON g.stream_id = s.id WHERE g.name = $1 AND s.name IN ({list})

-- name: swap_settings
UPDATE {streams} SET config = $3 WHERE id = $1 AND config = $2

-- name: swap_settings_postgres
UPDATE {streams} SET config = $3::text::jsonb WHERE id = $1 AND config = $2::text::jsonb

-- name: locate_postgres
-- Returns the schema of the table $1, or '' if it is that of the streams $2 and the shorter name $3 means the same table.
SELECT CASE WHEN c.relnamespace = s.relnamespace AND c.oid = to_regclass($3::text) THEN '' ELSE n.nspname::text END
FROM pg_class c, pg_namespace n, pg_class s
WHERE c.oid = to_regclass($1::text) AND n.oid = c.relnamespace AND s.oid = to_regclass($2::text)

-- name: locate_mysql
SELECT '' FROM DUAL WHERE CAST(database() AS BINARY) = $1

-- name: list_tables_postgres
-- Lists the job tables and the stores' tables of streams, either everywhere or, if $2 is true, only near the store
-- whose streams are $1. The last columns say whether a table has jobs, is in the store's schema, and is near the store.
-- A copy of a job table doesn't have its index.
SELECT * FROM (
    SELECT n.nspname::text, c.relname::text, a.attname = 'job_key',
        c.relnamespace = s.relnamespace, c.relnamespace = s.relnamespace OR n.nspname = ANY (current_schemas(FALSE)) AS is_near
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_class s ON s.oid = to_regclass($1::text)
    JOIN pg_attribute a ON a.attrelid = c.oid AND a.attname IN ('job_key', 'partitions')
    WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND c.oid <> s.oid AND CASE a.attname
        WHEN 'partitions' THEN c.relname LIKE '%streams'
        ELSE EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indexrelid::regclass::text LIKE '%by_unique_key%') END
) found WHERE is_near OR NOT $2::boolean

-- name: tables_mysql
-- A copy of a job table has its indexes, but no table of keys.
SELECT DISTINCT table_schema, table_name, column_name = 'job_key', table_schema = database(), table_schema = database()
FROM information_schema.statistics
WHERE (column_name = 'name' AND index_name = 'by_name' AND table_name LIKE '%streams'
    OR column_name = 'job_key' AND index_name IN ('by_key', 'of_key')
       AND (table_schema, CONCAT(table_name, '_keys')) IN (SELECT t.table_schema, t.table_name FROM information_schema.tables t))
  AND NOT (table_schema = database() AND CAST(CONCAT('`', table_name, '`') AS BINARY) = $1)

-- name: list_tables_mysql
{:tables}

-- name: list_near_tables_mysql
-- MariaDB opens every table unless the condition on the schema is this plain.
{:tables} AND table_schema = database()

-- name: list_near_tables
{:list_tables}

-- name: list_tables_sqlite
SELECT '', tbl_name, type = 'index', TRUE, TRUE FROM sqlite_master
WHERE type = 'index' AND name LIKE '%by_unique_key' AND sql LIKE '%(unique_key)%'
      AND tbl_name IN (SELECT name FROM sqlite_master WHERE type = 'table' AND sql LIKE '%job_key%cancel_requested%')
   OR type = 'table' AND name LIKE '%streams' AND sql LIKE '%first_log%' AND '"' || name || '"' <> $1

-- name: has_stream_named
-- Here {table} is another store's table of streams.
SELECT 1 FROM {table} WHERE name = $1

-- name: has_rows_named
-- Works on a table that hasn't been upgraded.
SELECT 1 FROM {table} WHERE id >= $2 AND id < $3 AND stream = $1 LIMIT 1

-- name: has_rows
SELECT 1 FROM {table} {use in_status} WHERE stream_id = $1 AND id <> '' AND stream = $2 LIMIT 1

-- name: list_unclaimed_queues
SELECT DISTINCT stream, consumer_group FROM {table} {use in_status} WHERE stream_id = '' AND id <> ''

-- name: list_unclaimed
SELECT {:state} FROM {table} {use PRIMARY} WHERE id > $2 AND id < $3 AND stream = $1 AND LENGTH(stream_id) = 0 ORDER BY id LIMIT $4

-- name: claim
-- A unique key ends with the stream's ID, and a job that is being cancelled has given it up.
UPDATE {table} SET stream_id = $1,
    stopping_key = CASE WHEN cancel_requested THEN COALESCE(unique_key || $1, '') ELSE '' END,
    unique_key = CASE WHEN NOT cancel_requested THEN unique_key || $1 END
WHERE id IN ({list}) AND LENGTH(stream_id) = 0

-- name: claim_mysql
-- MySQL assigns from left to right. With the sql_mode ORACLE, CONCAT ignores a null instead of returning it.
UPDATE {table} {use PRIMARY} SET stream_id = $1,
    stopping_key = CASE WHEN cancel_requested AND unique_key IS NOT NULL THEN CONCAT(unique_key, $1) ELSE '' END,
    unique_key = CASE WHEN cancel_requested = FALSE AND unique_key IS NOT NULL THEN CONCAT(unique_key, $1) END
WHERE id IN ({list}) AND LENGTH(stream_id) = 0

-- name: claim_keys
INSERT IGNORE INTO {keys} (unique_key, job_id)
SELECT unique_key, id FROM {table} {use PRIMARY} WHERE id IN ({list}) AND unique_key IS NOT NULL

-- name: claim_by_hand
-- Only for advice. Unfinished jobs whose events exist have been claimed, so the others need no unique key.
UPDATE {table} SET stream_id = $1, unique_key = NULL WHERE stream_id = '' AND stream = $2

-- name: remove_by_hand
-- Only for advice.
DELETE FROM {table} WHERE stream_id = '' AND stream = $2
