-- Times are in microseconds since 1970.
CREATE TABLE IF NOT EXISTS {table} (
    id                text    NOT NULL PRIMARY KEY,
    stream            text    NOT NULL,
    consumer_group    text    NOT NULL,
    type              text    NOT NULL,
    job_key           text    NOT NULL,
    args              text    NOT NULL,               -- JSON, or empty after an erasure
    metadata          text    NOT NULL,               -- JSON, or empty
    status            text    NOT NULL,
    attempt           integer NOT NULL,
    error             text    NOT NULL,
    result            text    NOT NULL,
    is_unique         boolean NOT NULL,
    unique_key        text,                           -- null unless the job is unique and unfinished
    cancel_requested  boolean NOT NULL,               -- until the job's event has been skipped
    version           bigint  NOT NULL,
    event_partition   integer NOT NULL,
    event_sequence    bigint  NOT NULL,               -- 0 until the first delivery
    run_at            bigint  NOT NULL,
    updated_at        bigint  NOT NULL,
    stream_id         text    NOT NULL DEFAULT '',    -- empty until a stream has claimed the row
    event_id          text    NOT NULL DEFAULT '',    -- may be empty if it follows from id
    event_time        bigint  NOT NULL DEFAULT 0,
    revision          bigint  NOT NULL DEFAULT 1,
    stopping_key      text    NOT NULL DEFAULT '',    -- unique_key while the job is being cancelled
    is_result_encoded boolean NOT NULL DEFAULT FALSE, -- in Base64, because it isn't text
    attempts          text,                           -- JSON
    progress          text,
    queue_id          text    NOT NULL DEFAULT '',    -- in a priority class, the ID of the queue's own stream
    batch_id          text    NOT NULL DEFAULT ''     -- the ID of the batch's last job
);
