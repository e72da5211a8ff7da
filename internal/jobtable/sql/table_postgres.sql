-- Times are in microseconds since 1970.
CREATE TABLE IF NOT EXISTS {table} (
    id               text COLLATE "C" PRIMARY KEY,
    stream           text    NOT NULL,
    consumer_group   text    NOT NULL,
    type             text    NOT NULL,
    job_key          text COLLATE "C" NOT NULL,
    args             text    NOT NULL, -- JSON, or empty after an erasure
    metadata         text    NOT NULL, -- JSON, or empty
    status           text    NOT NULL,
    attempt          integer NOT NULL,
    error            text    NOT NULL,
    result           text    NOT NULL,
    is_unique        boolean NOT NULL,
    unique_key       text COLLATE "C", -- null unless the job is unique and unfinished
    cancel_requested boolean NOT NULL, -- until the job's event has been skipped
    version          bigint  NOT NULL,
    event_partition  integer NOT NULL,
    event_sequence   bigint  NOT NULL, -- 0 until the first delivery
    run_at           bigint  NOT NULL,
    updated_at       bigint  NOT NULL
);
CREATE UNIQUE INDEX IF NOT EXISTS "{name}_by_unique_key" ON {table} (unique_key) WHERE unique_key IS NOT NULL;
