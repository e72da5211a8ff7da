-- The statements of batch.go. read.sql explains the placeholders.

-- name: list_awaited
-- Each waiting job with an unfinished member, or ''. Unlike NOT EXISTS, the subquery can't be turned into a join that
-- reads all members.
SELECT id, COALESCE(({:awaited}), '') FROM {table} w {use PRIMARY} WHERE id IN ({list}) AND status = 'waiting'

-- name: unfinished_members
FROM {table} m {use of_batch} WHERE m.batch_id = w.id AND m.batch_id <> '' AND m.status IN ('queued', 'running', 'retrying')

-- name: awaited
SELECT m.id {:unfinished_members} LIMIT 1

-- name: awaited_postgres
-- Prefers a member that will finish late, because the search is repeated then.
SELECT id FROM (SELECT m.id, m.run_at {:unfinished_members} LIMIT 200) unfinished ORDER BY run_at DESC, id DESC LIMIT 1

-- name: count_members
SELECT status, count(*) FROM {table} {use of_batch} WHERE batch_id = $1 AND batch_id <> '' AND id <> batch_id GROUP BY status

-- name: list_failed
-- A job that has failed without a position has lost its event.
SELECT stream_id, stream, consumer_group, event_partition, event_sequence FROM {table} {use of_batch}
WHERE batch_id = $1 AND batch_id <> '' AND status = 'failed' AND event_sequence > 0 ORDER BY updated_at DESC

-- name: release_waiting
-- Leaves the row as an insert would, so that the job's start needn't read it.
UPDATE {table} SET status = 'queued', batch_id = '', revision = 0, metadata = $3, event_time = $4, run_at = $4, updated_at = $4
WHERE id = $1 AND revision = $2 AND status = 'waiting'

-- name: save_metadata
UPDATE {table} SET metadata = $3 WHERE id = $1 AND revision = $2
