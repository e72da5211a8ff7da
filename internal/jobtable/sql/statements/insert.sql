-- The statements of insert.go and insert_postgres.go. read.sql explains the placeholders. They take their lists as JSON,
-- because the user's driver may have no arrays.

-- name: new_rows_postgres
-- $1 comes from encodeRows, and has the order in which the keys must be locked.
SELECT {:new_values} FROM jsonb_array_elements($1::text::jsonb) WITH ORDINALITY AS given (v, number) ORDER BY number

-- name: new_rows_sqlite
-- Unless it is materialized, the row's text is built again for each column. Without a condition, SQLite would take the ON
-- of a conflict clause for that of a join.
WITH given AS MATERIALIZED (SELECT value AS v FROM json_each($1)) SELECT {:new_values} FROM given WHERE TRUE

-- name: new_values
-- A value for each of the columns in write.sql. Those that are the same for every new job aren't sent.
v->>0, v->>1, v->>2, v->>3, v->>4, v->>5, v->>6, v->>7, v->>8, v->>9, 0, '', '', '',
v->>10 <> '', NULLIF(v->>10, ''), FALSE, 0, 0, 0, 0, CAST(v->>11 AS bigint), CAST(v->>12 AS bigint), CAST($2 AS bigint),
v->>13, v->>14, v->>15

-- name: add_all
INSERT INTO {table} ({:columns}) {:new_rows}

-- name: add_all_or_skip
{:add_all} ON CONFLICT DO NOTHING RETURNING id

-- name: add_all_or_lock
-- Locks each twin without changing it. Unlike a separate SELECT FOR UPDATE, this takes the new keys and the twins' in one order.
{:add_all} ON CONFLICT (unique_key) WHERE unique_key IS NOT NULL DO UPDATE SET attempt = 0 WHERE FALSE RETURNING id

-- name: find_holders_postgres
-- The limit keeps the planner from joining with the whole table.
SELECT j.unique_key, j.id, j.status, TRUE FROM jsonb_array_elements_text($1::text::jsonb) AS given (unique_key),
    LATERAL (SELECT unique_key, id, status FROM {table} WHERE unique_key = given.unique_key LIMIT 1) j

-- name: find_holders_sqlite
SELECT unique_key, id, status, TRUE FROM {table} WHERE unique_key IN (SELECT value FROM json_each($1))

-- name: uses_snapshot
SELECT current_setting('transaction_isolation') IN ('repeatable read', 'serializable') AS uses_snapshot
