-- The statements of package jobs. To find the caller of "-- name: start", search for "start" with its quotes. A name
-- that ends with a database replaces the general statement there. database.go fills in the placeholders:
--
--   {table}, {keys}  the quoted names of the tables; only MySQL has the second
--   {by_id}          the table, with a hint that keeps MySQL from scanning and locking another index
--   {columns}        the columns of a record, in the order of its methods listValues and scan
--   {finished}       the three last statuses; NOT IN keeps the planner away from the index on status
--   {list}           all parameters after the numbered ones
--   {save}           the statement of that name

-- name: dialect
-- Only SQLite considers '1' different from 1, and only MySQL executes a comment that starts with an exclamation mark.
-- The second column is 1 on MariaDB.
SELECT CASE WHEN '1' = 1 THEN 1 /*! + 1 */ ELSE 0 END, 0 /*M! + 1 */

-- name: probe
SELECT {columns}, unique_key FROM {table} WHERE 1 = 0

-- name: probe_mysql
SELECT {columns}, j.unique_key, k.job_id FROM {table} j, {keys} k WHERE 1 = 0

-- name: get
SELECT {columns} FROM {table} WHERE id = $1

-- name: list
SELECT {columns} FROM {table} WHERE status = $1 ORDER BY run_at DESC LIMIT $2

-- name: insert
INSERT INTO {table} ({columns}, unique_key) VALUES ({list}) ON CONFLICT DO NOTHING

-- name: insert_mysql
-- Unlike ON DUPLICATE KEY UPDATE, this reports the same number of rows with and without clientFoundRows.
INSERT IGNORE INTO {table} ({columns}, unique_key) VALUES ({list})

-- name: insert_or_lock
-- Inserts a unique job in the user's transaction on PostgreSQL, and returns its ID or its twin's. Locking the twin
-- keeps it from starting before the user's changes have committed, so a twin that is already running needs no lock. If
-- the twin has changed while we waited for the lock, the ID is empty and the caller tries again. Above READ COMMITTED,
-- a conflict could abort the transaction, so the statement only reports the level.
WITH level AS (
    SELECT current_setting('transaction_isolation') IN ('repeatable read', 'serializable') AS uses_snapshot
), locked AS (
    SELECT id FROM {table} WHERE unique_key = $19 AND status <> 'running' AND NOT (SELECT uses_snapshot FROM level)
    FOR NO KEY UPDATE
), twin AS (
    SELECT id, status FROM {table} WHERE unique_key = $19 AND NOT (SELECT uses_snapshot FROM level)
), added AS (
    INSERT INTO {table} ({columns}, unique_key)
    SELECT $1::text, $2::text, $3::text, $4::text, $5::text, $6::text, $7::text, $8::text, $9::integer, $10::text, $11::text,
        $12::boolean, $13::boolean, $14::bigint, $15::integer, $16::bigint, $17::bigint, $18::bigint, $19::text
    FROM level WHERE NOT uses_snapshot AND NOT EXISTS (SELECT FROM twin)
    ON CONFLICT DO NOTHING RETURNING id
)
SELECT COALESCE((SELECT id FROM added), (SELECT id FROM locked), (SELECT id FROM twin WHERE status = 'running'), ''), uses_snapshot FROM level

-- name: savepoint
SAVEPOINT rheo_job

-- name: rollback_to_savepoint
ROLLBACK TO SAVEPOINT rheo_job

-- name: release_savepoint
RELEASE SAVEPOINT rheo_job

-- name: find_holder
SELECT id FROM {table} WHERE unique_key = $1

-- name: read_key
-- This and check_holder are locking reads, which see past the snapshot of a REPEATABLE READ transaction. They aren't
-- one join, because looking up a job that doesn't exist would lock a gap.
SELECT job_id FROM {keys} WHERE unique_key = $1 AND job_id IS NOT NULL FOR UPDATE

-- name: check_holder
SELECT id FROM {by_id} WHERE id = $1 AND unique_key IS NOT NULL FOR UPDATE

-- name: lock_key
INSERT INTO {keys} (unique_key) VALUES ($1) ON DUPLICATE KEY UPDATE job_id = job_id

-- name: take_key
UPDATE {keys} SET job_id = $2 WHERE unique_key = $1

-- name: list_free_keys
SELECT k.unique_key FROM {keys} k LEFT JOIN {table} j ON j.id = k.job_id
WHERE k.unique_key > $1 AND j.unique_key IS NULL ORDER BY k.unique_key LIMIT $2

-- name: remove_free_keys
DELETE {keys} FROM {keys} FORCE INDEX (PRIMARY) LEFT JOIN {table} j FORCE INDEX (PRIMARY) ON j.id = {keys}.job_id
WHERE {keys}.unique_key IN ({list}) AND j.unique_key IS NULL

-- name: start
UPDATE {by_id} SET status = 'running', version = $2, attempt = $3, event_partition = $4, event_sequence = $5, updated_at = $6
WHERE id = $1 AND consumer_group = $7 AND status NOT IN ('running', {finished})
  AND (event_sequence = 0 OR event_partition = $4 AND event_sequence = $5)

-- name: start_many
-- Like start, for the JSON array $1. The condition on new_version is always true, and makes the planner expect one row,
-- so that it uses the primary key even if the table was empty when it last looked.
WITH locked AS (
    SELECT u.* FROM json_to_recordset($1::text::json)
        AS u (id text, new_version bigint, consumer_group text, attempt integer, part integer, seq bigint),
    LATERAL (
        SELECT FROM {table} j
        WHERE j.id = u.id AND j.consumer_group = u.consumer_group AND j.status NOT IN ('running', {finished})
          AND (j.event_sequence = 0 OR j.event_partition = u.part AND j.event_sequence = u.seq)
        FOR UPDATE SKIP LOCKED
    ) waiting
    WHERE u.new_version + 0 = u.new_version
)
UPDATE {table} j SET status = 'running', version = u.new_version, attempt = u.attempt,
    event_partition = u.part, event_sequence = u.seq, updated_at = $2
FROM locked u WHERE j.id = u.id RETURNING j.version

-- name: succeed_many
-- Like save with the status succeeded, in the manner of start_many.
WITH locked AS (
    SELECT u.* FROM json_to_recordset($1::text::json) AS u (id text, new_version bigint, old_version bigint, result text),
    LATERAL (SELECT FROM {table} j WHERE j.id = u.id AND j.version = u.old_version FOR UPDATE SKIP LOCKED) unchanged
    WHERE u.new_version + 0 = u.new_version
)
UPDATE {table} j SET status = 'succeeded', version = u.new_version, cancel_requested = FALSE, unique_key = NULL, updated_at = $2,
    result = CASE WHEN j.args = '' THEN '' ELSE COALESCE(u.result, j.result) END
FROM locked u WHERE j.id = u.id RETURNING j.version

-- name: take_over
UPDATE {by_id} SET status = 'running', version = $2, attempt = $3, event_partition = $4, event_sequence = $5, updated_at = $6,
    unique_key = $7
WHERE id = $1 AND version = $8 AND cancel_requested = FALSE

-- name: save
-- Accepting the new version as well lets the caller repeat a save whose outcome is unknown. $7 overrides a request to
-- cancel, and $8 is true if the new status is a finished one.
UPDATE {by_id} SET status = $4, version = $3, cancel_requested = FALSE, updated_at = $9,
    error = CASE WHEN args = '' THEN '' ELSE COALESCE($5, error) END,
    result = CASE WHEN args = '' THEN '' ELSE COALESCE($6, result) END,
    unique_key = CASE WHEN $8 THEN NULL ELSE unique_key END
WHERE id = $1 AND (version = $2 OR version = $3) AND (cancel_requested = FALSE OR $7)

-- name: complete
-- Saves a success in the handler's transaction. On MariaDB, it changes nothing if a deadlock has rolled that back.
{save} /*M! AND @@in_transaction */

-- name: list_unfinished_of_key
SELECT id FROM {table} WHERE job_key = $1 AND job_key <> '' AND status NOT IN ({finished})

-- name: cancel
-- MySQL assigns from left to right, so the status has to come last.
UPDATE {by_id} SET cancel_requested = TRUE, updated_at = $1,
    unique_key = CASE WHEN status = 'running' THEN unique_key END,
    status = CASE WHEN status = 'running' THEN status ELSE 'cancelled' END
WHERE id IN ({list}) AND status NOT IN ({finished})

-- name: list_cancelled_runs
SELECT id FROM {table} WHERE cancel_requested = TRUE AND status = 'running'

-- name: list_unfinished
SELECT id FROM {table} WHERE id IN ({list}) AND status NOT IN ({finished})

-- name: next_quiet
-- Returns the queue's next job after the cursor ($4, $5) that has been due and unchanged since $6.
SELECT {columns} FROM {table}
WHERE status = $1 AND stream = $2 AND consumer_group = $3
  AND run_at >= $4 AND (run_at > $4 OR id > $5) AND run_at < $6 AND updated_at < $6
ORDER BY run_at, id LIMIT 1

-- name: next_quiet_cancelled
-- Like next_quiet, but an erased job need not be due, because its scheduled event is gone.
SELECT {columns} FROM {table}
WHERE cancel_requested = TRUE AND status = $1 AND stream = $2 AND consumer_group = $3
  AND run_at >= $4 AND (run_at > $4 OR id > $5) AND (run_at < $6 OR args = '') AND updated_at < $6
ORDER BY run_at, id LIMIT 1

-- name: list_old
SELECT id FROM {table} WHERE status = $1 AND updated_at <= $2 AND cancel_requested = FALSE ORDER BY run_at LIMIT $3

-- name: remove_old
DELETE FROM {table} WHERE updated_at <= $1 AND id IN ({list}) AND NOT (status NOT IN ({finished}) OR cancel_requested = TRUE)

-- name: remove_old_mysql
-- Only this form of DELETE takes a hint.
DELETE {table} FROM {by_id} WHERE updated_at <= $1 AND id IN ({list}) AND status IN ({finished}) AND cancel_requested = FALSE

-- name: remove
DELETE FROM {table} WHERE id = $1

-- name: list_page
SELECT {columns} FROM {table} WHERE stream = $1 AND id > $2 ORDER BY id LIMIT $3

-- name: list_page_of_key
SELECT {columns} FROM {table} WHERE stream = $1 AND id > $2 AND job_key = $4 AND job_key <> '' ORDER BY id LIMIT $3

-- name: erase
-- Also cancels, like the statement cancel.
UPDATE {by_id} SET job_key = '', args = '', metadata = '', error = '', result = '', updated_at = $1,
    cancel_requested = (cancel_requested = TRUE OR status NOT IN ({finished})),
    unique_key = CASE WHEN status = 'running' THEN unique_key END,
    status = CASE WHEN status IN ('queued', 'retrying') THEN 'cancelled' ELSE status END
WHERE id IN ({list}) AND args <> ''
