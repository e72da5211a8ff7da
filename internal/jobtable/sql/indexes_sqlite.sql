-- Every index has a condition, so that the planner uses it only for the statements that repeat the condition.
CREATE UNIQUE INDEX IF NOT EXISTS "{name}_by_unique_key" ON {table} (unique_key) WHERE unique_key IS NOT NULL;
CREATE INDEX IF NOT EXISTS "{name}_in_status" ON {table} (stream_id, status, run_at, id) WHERE id <> '';
CREATE INDEX IF NOT EXISTS "{name}_of_key" ON {table} (stream_id, job_key, status, run_at, id) WHERE job_key <> '';
CREATE INDEX IF NOT EXISTS "{name}_cancelled" ON {table} (status, stream_id, run_at, id) WHERE cancel_requested = TRUE;
CREATE INDEX IF NOT EXISTS "{name}_finished" ON {table} (stream_id, status, updated_at)
    WHERE cancel_requested = FALSE AND status NOT IN ('waiting', 'queued', 'running', 'retrying');
CREATE INDEX IF NOT EXISTS "{name}_of_batch" ON {table} (batch_id, status) WHERE batch_id <> '';
