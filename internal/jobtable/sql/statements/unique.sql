-- The statements of add.go and unique_mysql.go. read.sql explains the placeholders.

-- name: find_holder
SELECT id FROM {table} WHERE unique_key = $1

-- name: add_or_lock
-- Inserts a unique job on PostgreSQL, and returns its ID or its twin's. Locking the twin keeps it from starting before
-- the user's changes have committed, so a twin that is already running needs no lock. If the twin has changed while we
-- waited for the lock, the ID is empty and the caller tries again. Above READ COMMITTED, a conflict could abort the
-- transaction, so the statement only reports the level.
WITH level AS (
    {:uses_snapshot}
), locked AS (
    SELECT id FROM {table} WHERE unique_key = $15::text AND status <> 'running' AND NOT (SELECT uses_snapshot FROM level)
    FOR NO KEY UPDATE
), twin AS (
    SELECT id, status FROM {table} WHERE unique_key = $15::text AND NOT (SELECT uses_snapshot FROM level)
), added AS (
    INSERT INTO {table} ({:columns})
    {:new_row} FROM level WHERE NOT uses_snapshot AND NOT EXISTS (SELECT FROM twin) AND {:has_stream}
    ON CONFLICT DO NOTHING RETURNING id
)
SELECT COALESCE((SELECT id FROM added), (SELECT id FROM locked), (SELECT id FROM twin WHERE status = 'running'), ''), uses_snapshot FROM level

-- name: savepoint
SAVEPOINT rheo_job

-- name: rollback_to_savepoint
ROLLBACK TO SAVEPOINT rheo_job

-- name: release_savepoint
RELEASE SAVEPOINT rheo_job

-- name: has_keys
SELECT id, unique_key IS NOT NULL FROM {table} {use PRIMARY} WHERE id IN ({list})

-- name: lock_holders
{:has_keys} FOR UPDATE

-- name: find_holders_mysql
-- Returns the job that last took each key, its status if it can be seen, and whether it still has the key.
SELECT k.unique_key, COALESCE(k.job_id, ''), COALESCE(j.status, ''), j.unique_key IS NOT NULL
FROM {keys} k {use PRIMARY} LEFT JOIN {table} j {use PRIMARY} ON j.id = k.job_id WHERE k.unique_key IN ({list})

-- name: create_keys
INSERT IGNORE INTO {keys} (unique_key) VALUES {rows}

-- name: create_keys_row
($1)

-- name: lock_keys
-- Also takes each key that no job has had.
INSERT INTO {keys} (unique_key, job_id) VALUES {rows} ON DUPLICATE KEY UPDATE job_id = COALESCE(job_id, VALUES(job_id))

-- name: lock_keys_row
($1, $2)

-- name: read_locked_keys
-- A locking read sees past the snapshot of a REPEATABLE READ transaction.
SELECT unique_key, job_id FROM {keys} {use PRIMARY} WHERE unique_key IN ({list}) FOR UPDATE

-- name: take_keys
INSERT INTO {keys} (unique_key, job_id) VALUES {rows} ON DUPLICATE KEY UPDATE job_id = VALUES(job_id)

-- name: take_keys_row
{:lock_keys_row}

-- name: list_free_keys
SELECT k.unique_key FROM {keys} k LEFT JOIN {table} j ON j.id = k.job_id
WHERE k.unique_key > $1 AND j.unique_key IS NULL ORDER BY k.unique_key LIMIT $2

-- name: nearby_keys
-- Looks at $2 keys on each side of $1.
SELECT k.unique_key FROM (
    (SELECT * FROM {keys} WHERE unique_key >= $1 ORDER BY unique_key LIMIT $2)
    UNION ALL (SELECT * FROM {keys} WHERE unique_key < $1 ORDER BY unique_key DESC LIMIT $2)
) k LEFT JOIN {table} j {use PRIMARY} ON j.id = k.job_id

-- name: list_leftover_keys
{:nearby_keys} WHERE j.id IS NULL

-- name: list_nearby_free_keys
{:nearby_keys} WHERE j.unique_key IS NULL

-- name: lock_unused_keys
-- The key of an open transaction looks left over, too.
SELECT unique_key FROM {keys} {use PRIMARY} WHERE unique_key IN ({list}) FOR UPDATE SKIP LOCKED

-- name: remove_free_keys
DELETE {keys} FROM {keys} {use PRIMARY} LEFT JOIN {table} j {use PRIMARY} ON j.id = {keys}.job_id
WHERE {keys}.unique_key IN ({list}) AND j.unique_key IS NULL
