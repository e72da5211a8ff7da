-- The statements of insert.go and insert_postgres.go. read.sql explains the placeholders. They take their lists as JSON,
-- because the user's driver may have no arrays.

-- name: new_rows_postgres
-- $1 has an array of Row.listNewValues for each row, in the order in which their keys must be locked.
SELECT v->>0, v->>1, v->>2, v->>3, v->>4, v->>5, v->>6, v->>7, v->>8, v->>9, (v->10)::integer, v->>11, v->>12, '', (v->13)::boolean,
    v->>14, (v->15)::boolean, (v->16)::bigint, (v->17)::bigint, (v->18)::integer, (v->19)::bigint, (v->20)::bigint, (v->21)::bigint,
    (v->22)::bigint, v->>23, v->>24
FROM jsonb_array_elements($1::text::jsonb) WITH ORDINALITY AS given (v, number) ORDER BY number

-- name: new_rows_sqlite
-- Without a condition, SQLite would take the ON of a conflict clause for that of a join.
SELECT value->>0, value->>1, value->>2, value->>3, value->>4, value->>5, value->>6, value->>7, value->>8, value->>9, value->>10,
    value->>11, value->>12, '', value->>13, value->>14, value->>15, value->>16, value->>17, value->>18, value->>19, value->>20,
    value->>21, value->>22, value->>23, value->>24
FROM json_each($1) WHERE TRUE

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
