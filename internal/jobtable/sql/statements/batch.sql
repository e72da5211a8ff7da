-- The statements of batch.go. read.sql explains the placeholders.

-- name: list_ready
-- Unlike NOT EXISTS, the subquery can't be turned into a join that reads all members.
SELECT {:state}, args, metadata FROM {table} w {use PRIMARY} WHERE id IN ({list}) AND status = 'waiting' AND (
    SELECT 1 FROM {table} m {use of_batch} WHERE m.batch_id = w.id AND m.batch_id <> '' AND m.status IN ('queued', 'running', 'retrying') LIMIT 1
) IS NULL

-- name: count_members
SELECT status, count(*) FROM {table} {use of_batch} WHERE batch_id = $1 AND batch_id <> '' AND id <> batch_id GROUP BY status

-- name: release_waiting
-- Leaves the row as an insert would, so that the job's start needn't read it.
UPDATE {table} SET status = 'queued', batch_id = '', revision = 0, metadata = $3, event_time = $4, run_at = $4, updated_at = $4
WHERE id = $1 AND revision = $2 AND status = 'waiting'
