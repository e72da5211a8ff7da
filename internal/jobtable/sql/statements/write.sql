-- The statements that add, change and remove rows. read.sql explains the placeholders. In addition, {rows} stands for
-- the statement's name with the suffix _row, once for each row.

-- name: columns
-- The columns of Row.listNewValues.
id, stream_id, stream, consumer_group, type, job_key, event_id, args, metadata, status, attempt, error, attempts, result,
is_unique, unique_key, cancel_requested, version, revision, event_partition, event_sequence, event_time, run_at, updated_at,
queue_id, batch_id, stopping_key

-- name: new_row
SELECT $1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, '', $14, $15, $16, $17, $18, $19, $20, $21, $22, $23, $24, $25, $26

-- name: new_row_postgres
SELECT $1::text, $2::text, $3::text, $4::text, $5::text, $6::text, $7::text, $8::text, $9::text, $10::text, $11::integer, $12::text,
    $13::text, '', $14::boolean, $15::text, $16::boolean, $17::bigint, $18::bigint, $19::integer, $20::bigint, $21::bigint,
    $22::bigint, $23::bigint, $24::text, $25::text, $26::text

-- name: has_stream_postgres
-- Whether the stream of a new row still exists, given its Stream.Key.
EXISTS (SELECT FROM {streams} WHERE name = $3::text AND id = $27::bigint)

-- name: has_stream_sqlite
EXISTS (SELECT 1 FROM {streams} WHERE name = $3 AND created_at = $27)

-- name: add
INSERT INTO {table} ({:columns}) {:new_row} WHERE {:has_stream} ON CONFLICT DO NOTHING

-- name: add_mysql
-- Reading the stream here would lock it, so the caller checks it. Unlike ON DUPLICATE KEY UPDATE, IGNORE reports the
-- same number of rows with and without clientFoundRows.
INSERT IGNORE INTO {table} ({:columns}) VALUES {rows}

-- name: add_row_mysql
($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, '', $14, $15, $16, $17, $18, $19, $20, $21, $22, $23, $24, $25, $26)

-- name: swap_row
-- The columns of Write.listValues.
SELECT $1 AS id, $2 AS stream_id, $3 AS consumer_group, $4 AS old_revision, $5 AS old_status, $6 AS revision, $7 AS version,
    $8 AS status, $9 AS attempt, $10 AS error, {:long_values}, $13 AS is_result_encoded, $14 AS unique_key,
    $15 AS stopping_key, $16 AS cancel_requested, $17 AS is_erased, $18 AS event_partition, $19 AS event_sequence,
    $20 AS event_time, $21 AS run_at, $22 AS updated_at, $23 AS progress

-- name: long_values
$11 AS attempts, $12 AS result

-- name: long_values_mysql
-- MySQL assumes that a parameter has at most 64 KiB, and silently cuts a subquery's column to that. UNCOMPRESS(NULL) is a
-- null of the type LONGBLOB, which widens the column. MariaDB needs no help, and skips these comments.
COALESCE($11 /*!80000 , UNCOMPRESS(NULL) */) AS attempts, COALESCE($12 /*!80000 , UNCOMPRESS(NULL) */) AS result

-- name: assignments
-- A null result, progress or run_at keeps the row's. {j.} names the table on MySQL, and is empty elsewhere.
{j.}revision = u.revision, {j.}version = u.version, {j.}status = u.status, {j.}attempt = u.attempt, {j.}error = u.error,
{j.}attempts = u.attempts, {j.}unique_key = u.unique_key, {j.}stopping_key = u.stopping_key,
{j.}cancel_requested = u.cancel_requested, {j.}event_partition = u.event_partition, {j.}event_sequence = u.event_sequence,
{j.}event_time = u.event_time, {j.}run_at = COALESCE(u.run_at, j.run_at), {j.}updated_at = u.updated_at,
{j.}result = COALESCE(u.result, j.result),
{j.}is_result_encoded = CASE WHEN u.result IS NULL THEN j.is_result_encoded ELSE u.is_result_encoded END,
{j.}job_key = CASE WHEN u.is_erased THEN '' ELSE j.job_key END,
{j.}args = CASE WHEN u.is_erased THEN '' ELSE j.args END,
{j.}metadata = CASE WHEN u.is_erased THEN '' ELSE j.metadata END,
{j.}progress = CASE WHEN u.is_erased THEN NULL ELSE COALESCE(u.progress, j.progress) END

-- name: is_unchanged
-- The stream, the group and the status matter for a new job, whose revision is not random.
j.id = u.id AND j.revision = u.old_revision AND j.status = u.old_status AND j.stream_id = u.stream_id AND j.consumer_group = u.consumer_group

-- name: swap_sqlite
-- Repeats assignments and is_unchanged, because SQLite builds two temporary tables for an UPDATE with a subquery.
UPDATE {table} SET revision = $6, version = $7, status = $8, attempt = $9, error = $10, attempts = $11, unique_key = $14,
    stopping_key = $15, cancel_requested = $16, event_partition = $18, event_sequence = $19, event_time = $20,
    run_at = COALESCE($21, run_at), updated_at = $22, result = COALESCE($12, result),
    is_result_encoded = CASE WHEN $12 IS NULL THEN is_result_encoded ELSE $13 END,
    job_key = CASE WHEN $17 THEN '' ELSE job_key END,
    args = CASE WHEN $17 THEN '' ELSE args END,
    metadata = CASE WHEN $17 THEN '' ELSE metadata END,
    progress = CASE WHEN $17 THEN NULL ELSE COALESCE($23, progress) END
WHERE id = $1 AND revision = $4 AND status = $5 AND stream_id = $2 AND consumer_group = $3

-- name: swap_in_tx_sqlite
{:swap}

-- name: swap_postgres
-- Takes an array for each column, and skips locked rows, so that no job waits for another's transaction. The condition on
-- revision is always true, and makes the planner expect one row, so that it uses the primary key even if the table was
-- empty when it last looked. The update finds each row again by its ctid, which isn't unique in a partitioned table.
UPDATE {table} j SET {:assignments} FROM (
    SELECT u.*, unchanged.location FROM (
        SELECT unnest($1::text[]), unnest($2::text[]), unnest($3::text[]), unnest($4::bigint[]), unnest($5::text[]), unnest($6::bigint[]),
            unnest($7::bigint[]), unnest($8::text[]), unnest($9::bigint[]), unnest($10::text[]), unnest($11::text[]), unnest($12::text[]),
            unnest($13::boolean[]), unnest($14::text[]), unnest($15::text[]), unnest($16::boolean[]), unnest($17::boolean[]),
            unnest($18::bigint[]), unnest($19::bigint[]), unnest($20::bigint[]), unnest($21::bigint[]), unnest($22::bigint[]), unnest($23::text[])
    ) u ({:swap_columns}), LATERAL (SELECT j.ctid AS location FROM {table} j WHERE {:is_unchanged}
{:end_of_swap}

-- name: end_of_swap
FOR UPDATE SKIP LOCKED) unchanged WHERE u.revision + 0 = u.revision OFFSET 0
) u WHERE j.ctid = u.location AND j.id IS NOT DISTINCT FROM u.id RETURNING j.revision

-- name: swap_start_postgres
-- Like swap, for the columns of Write.addStartValues.
UPDATE {table} j SET revision = u.revision, version = u.version, status = 'running', attempt = u.attempt, attempts = u.attempts,
    event_partition = u.event_partition, event_sequence = u.event_sequence, event_time = u.event_time, updated_at = u.updated_at
FROM (
    SELECT u.*, unchanged.location FROM (
        SELECT unnest($1::text[]), unnest($2::text[]), unnest($3::text[]), unnest($4::bigint[]), unnest($5::bigint[]), unnest($6::bigint[]),
            unnest($7::text[]), unnest($8::bigint[]), unnest($9::bigint[]), unnest($10::bigint[]), unnest($11::bigint[])
    ) u (id, stream_id, consumer_group, revision, version, attempt, attempts, event_partition, event_sequence, event_time, updated_at),
    LATERAL (SELECT j.ctid AS location FROM {table} j
        WHERE j.id = u.id AND j.revision = 0 AND j.status = 'queued' AND j.stream_id = u.stream_id AND j.consumer_group = u.consumer_group
{:end_of_swap}

-- name: swap_status_postgres
-- Like swap, for the columns of Write.addStatusValues.
UPDATE {table} j SET revision = u.revision, status = u.status, attempts = u.attempts, updated_at = u.updated_at FROM (
    SELECT u.*, unchanged.location FROM (
        SELECT unnest($1::text[]), unnest($2::bigint[]), unnest($3::bigint[]), unnest($4::text[]), unnest($5::text[]), unnest($6::bigint[])
    ) u (id, old_revision, revision, status, attempts, updated_at),
    LATERAL (SELECT j.ctid AS location FROM {table} j WHERE j.id = u.id AND j.revision = u.old_revision
{:end_of_swap}

-- name: swap_columns
id, stream_id, consumer_group, old_revision, old_status, revision, version, status, attempt, error, attempts, result, is_result_encoded,
unique_key, stopping_key, cancel_requested, is_erased, event_partition, event_sequence, event_time, run_at, updated_at, progress

-- name: swap_in_tx_postgres
-- The user's driver may have no arrays.
UPDATE {table} j SET {:assignments} FROM (
    SELECT $1::text, $2::text, $3::text, $4::bigint, $5::text, $6::bigint, $7::bigint, $8::text, $9::integer, $10::text, $11::text,
        $12::text, $13::boolean, $14::text, $15::text, $16::boolean, $17::boolean, $18::integer, $19::bigint, $20::bigint, $21::bigint,
        $22::bigint, $23::text
) u ({:swap_columns}) WHERE {:is_unchanged}

-- name: complete
-- Saves a success on PostgreSQL. At SERIALIZABLE, an UPDATE would lock the index page that it reads, and so conflict with
-- the transactions of other jobs, whereas looking for a conflict locks nothing. A missing row is added with the revision 1.
INSERT INTO {table} AS j (
    id, stream, consumer_group, type, job_key, args, metadata, status, attempt, error, result, is_unique, cancel_requested, version,
    event_partition, event_sequence, run_at, updated_at
) VALUES ($1::text, '', '', '', '', '', '', 'cancelled', 0, '', '', FALSE, FALSE, 0, 0, 0, 0, 0)
ON CONFLICT (id) DO UPDATE SET revision = $3::bigint, status = 'succeeded', unique_key = $10::text, error = $4::text, attempts = $5::text,
    result = COALESCE($6::text, j.result), is_result_encoded = CASE WHEN $6::text IS NULL THEN j.is_result_encoded ELSE $7::boolean END,
    progress = COALESCE($8::text, j.progress), updated_at = $9::bigint
WHERE j.revision = $2::bigint RETURNING j.revision

-- name: swap_mysql
-- Skips locked rows, and also the start of a job whose key a transaction has locked. The limit makes the server
-- materialize the subquery, which it must do before it can update the same table.
UPDATE (
    SELECT u.* FROM ({rows}) u STRAIGHT_JOIN {table} j {use PRIMARY} ON {:is_unchanged}
    WHERE j.unique_key IS NULL OR u.status <> 'running'
       OR EXISTS (SELECT 1 FROM {keys} k WHERE k.unique_key = j.unique_key FOR UPDATE SKIP LOCKED)
    LIMIT 1000000 FOR UPDATE SKIP LOCKED
) u STRAIGHT_JOIN {table} j {use PRIMARY} ON j.id = u.id SET {:assignments}

-- name: swap_in_tx_mysql
-- On MariaDB, this changes nothing if a deadlock has rolled back the transaction.
UPDATE ({:swap_row}) u STRAIGHT_JOIN {table} j {use PRIMARY} ON {:is_unchanged} SET {:assignments} WHERE TRUE /*M! AND @@in_transaction */

-- name: list_revisions
SELECT revision FROM {table} {use PRIMARY} WHERE id IN ({list})

-- name: is_removable
cancel_requested = FALSE AND status NOT IN ('waiting', 'queued', 'running', 'retrying')

-- name: list_old
SELECT {:state} FROM {table} {use finished} WHERE stream_id = $1 AND status = $2 AND updated_at >= $3 AND updated_at <= $4 AND {:is_removable}
ORDER BY updated_at LIMIT $5

-- name: remove_old
-- Adding 0 keeps the planner away from the index of finished jobs.
DELETE FROM {table} WHERE updated_at + 0 <= $1 AND id IN ({list})
  AND NOT (cancel_requested = TRUE OR CASE WHEN status IN ('waiting', 'queued', 'running', 'retrying') THEN TRUE ELSE FALSE END)

-- name: remove_old_mysql
-- Only this form of DELETE takes a hint.
DELETE {table} FROM {table} {use PRIMARY} WHERE updated_at <= $1 AND id IN ({list}) AND {:is_removable}

-- name: remove
DELETE FROM {table} WHERE id IN ({list})

-- name: remove_mysql
DELETE {table} FROM {table} {use PRIMARY} WHERE id IN ({list})
