-- To find the caller of "-- name: find", search for "find" with its quotes. A name that ends with a database replaces
-- the general statement there. statements.go fills in the placeholders:
--
--   {table}, {keys}   the quoted names of the tables; only MySQL has the second
--   {streams}         the store's table of streams; likewise {groups} and {scheduled}
--   {use INDEX}       on MySQL, a hint that keeps the server from scanning and locking another index
--   {for update}      the locking clause, which SQLite lacks
--   {list}            all parameters after the numbered ones
--   {:NAME}           the statement of that name
--
-- A condition that is always true, such as id <> '', selects the index that has the same condition.

-- name: state
-- The columns that Row.scan reads for each Detail.
id, stream_id, stream, consumer_group, type, job_key, event_id, status, attempt, error, COALESCE(attempts, ''), is_unique,
cancel_requested, args = '', COALESCE(unique_key, ''), stopping_key, version, revision, event_partition, event_sequence,
event_time, run_at, updated_at, queue_id, batch_id

-- name: find
SELECT {:state} FROM {table} {use PRIMARY} WHERE id IN ({list})

-- name: find_with_metadata
SELECT {:state}, metadata FROM {table} {use PRIMARY} WHERE id IN ({list})

-- name: find_with_args
SELECT {:state}, metadata, args FROM {table} {use PRIMARY} WHERE id IN ({list})

-- name: find_with_progress
SELECT {:state}, metadata, args, COALESCE(progress, '') FROM {table} {use PRIMARY} WHERE id IN ({list})

-- name: result_length
octet_length(result)

-- name: result_length_sqlite
length(result)

-- name: find_with_short_result
SELECT {:state}, metadata, args, COALESCE(progress, ''), CASE WHEN {:result_length} <= 65536 THEN result END, is_result_encoded
FROM {table} {use PRIMARY} WHERE id IN ({list})

-- name: whole
{:state}, metadata, args, COALESCE(progress, ''), result, is_result_encoded

-- name: find_whole
SELECT {:whole} FROM {table} {use PRIMARY} WHERE id IN ({list})

-- name: list_all
SELECT {:whole} FROM {table} {use in_status}
WHERE stream_id = $1 AND id <> '' AND consumer_group = $2

-- name: lock
SELECT {:state} FROM {table} WHERE id = $1 {for update}

-- name: list_of_event
-- The rows whose ID is $1, or $1 with a suffix that starts with '#'. $2 ends with the character after that.
SELECT id, run_at FROM {table} {use PRIMARY} WHERE id >= $1 AND id < $2

-- name: is_decided
-- The occurrences with IDs from $1 to $2 that have held their key or were cancelled as duplicates.
id >= $1 AND id < $2 AND (stream_id = $3 OR queue_id = $3) AND consumer_group = $4 AND type = $5 AND job_key = $6 AND is_unique = TRUE
AND (unique_key IS NOT NULL OR attempts <> '' OR status = 'cancelled' AND error <> '')

-- name: find_decided_by_id
SELECT id FROM {table} {use PRIMARY} WHERE {:is_decided} ORDER BY id DESC LIMIT 1

-- name: find_decided_by_time
SELECT {:state} FROM {table} {use PRIMARY} WHERE {:is_decided} ORDER BY run_at DESC LIMIT 1

-- name: find_scheduled
SELECT id, version, due FROM {scheduled} WHERE stream_id = (SELECT id FROM {streams} WHERE name = $1) AND key = $2 AND name = $3

-- name: find_scheduled_postgres
SELECT id, version, (extract(epoch FROM due) * 1000000)::bigint FROM {scheduled}
WHERE stream_id = (SELECT id FROM {streams} WHERE name = $1) AND key = $2 AND name = $3 AND due > '-infinity'

-- name: find_scheduled_mysql
SELECT id, version, due FROM {scheduled} {use PRIMARY}
WHERE stream_id = (SELECT id FROM {streams} WHERE name = $1) AND event_key = $2 AND name = $3

-- name: in_period
-- The jobs that are due from $3 on, and come before the cursor ($4, $5).
run_at >= $3 AND run_at <= $4 AND (run_at < $4 OR id < $5)

-- name: list
SELECT id, run_at FROM {table} {use in_status} WHERE stream_id = $1 AND status = $2 AND id <> '' AND {:in_period}
ORDER BY run_at DESC, id DESC LIMIT $6

-- name: list_of_key
SELECT id, run_at FROM {table} {use of_key} WHERE stream_id = $1 AND status = $2 AND job_key = $7 AND job_key <> '' AND {:in_period}
ORDER BY run_at DESC, id DESC LIMIT $6

-- name: list_of_batch
SELECT id, run_at FROM {table} {use of_batch}
WHERE stream_id = $1 AND status = $2 AND batch_id = $7 AND batch_id <> '' AND id <> batch_id AND {:in_period}
ORDER BY run_at DESC, id DESC LIMIT $6

-- name: part
-- Lets a query with a limit be part of a union.
SELECT * FROM ({query}) part

-- name: count
SELECT count(*) FROM ({:list}) listed

-- name: count_of_key
SELECT count(*) FROM ({:list_of_key}) listed

-- name: count_of_batch
SELECT count(*) FROM ({:list_of_batch}) listed

-- name: list_stopping
SELECT id, stopping_key FROM {table} {use cancelled} WHERE cancel_requested = TRUE AND status = 'running'

-- name: after_cursor
-- The first $6 jobs after the cursor ($3, $4) that were due before $5.
stream_id = $1 AND status = $2 AND run_at >= $3 AND (run_at > $3 OR id > $4) AND run_at < $5 ORDER BY run_at, id LIMIT $6

-- name: list_due
SELECT {:state} FROM {table} {use in_status} WHERE id <> '' AND {:after_cursor}

-- name: list_due_cancelled
SELECT {:state} FROM {table} {use cancelled} WHERE cancel_requested = TRUE AND {:after_cursor}
