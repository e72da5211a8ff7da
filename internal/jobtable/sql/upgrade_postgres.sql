ALTER TABLE {table}
    ADD COLUMN IF NOT EXISTS stream_id         text COLLATE "C" NOT NULL DEFAULT '', -- empty until a stream has claimed the row
    ADD COLUMN IF NOT EXISTS event_id          text    NOT NULL DEFAULT '',          -- may be empty if it follows from id
    ADD COLUMN IF NOT EXISTS event_time        bigint  NOT NULL DEFAULT 0,
    ADD COLUMN IF NOT EXISTS revision          bigint  NOT NULL DEFAULT 1,
    ADD COLUMN IF NOT EXISTS stopping_key      text    NOT NULL DEFAULT '',          -- unique_key while the job is being cancelled
    ADD COLUMN IF NOT EXISTS is_result_encoded boolean NOT NULL DEFAULT FALSE,       -- in Base64, because it isn't text
    ADD COLUMN IF NOT EXISTS attempts          text,                                 -- JSON
    ADD COLUMN IF NOT EXISTS progress          text,
    ADD COLUMN IF NOT EXISTS queue_id          text    NOT NULL DEFAULT '',          -- in a priority class, the ID of the queue's own stream
    ADD COLUMN IF NOT EXISTS batch_id          text COLLATE "C" NOT NULL DEFAULT ''; -- the ID of the batch's last job
DROP INDEX IF EXISTS {schema}"{name}_by_status", {schema}"{name}_by_key", {schema}"{name}_by_cancel";
-- Every index has a condition, so that the planner uses it only for the statements that repeat the condition.
CREATE INDEX IF NOT EXISTS "{name}_in_status" ON {table} (stream_id, status, run_at, id) WHERE id <> '';
CREATE INDEX IF NOT EXISTS "{name}_of_key" ON {table} (stream_id, job_key, status, run_at, id) WHERE job_key <> '';
CREATE INDEX IF NOT EXISTS "{name}_cancelled" ON {table} (status, stream_id, run_at, id) WHERE cancel_requested = TRUE;
CREATE INDEX IF NOT EXISTS "{name}_finished" ON {table} (stream_id, status, updated_at)
    WHERE cancel_requested = FALSE AND status NOT IN ('waiting', 'queued', 'running', 'retrying');
CREATE INDEX IF NOT EXISTS "{name}_of_batch" ON {table} (batch_id, status) WHERE batch_id <> '';
