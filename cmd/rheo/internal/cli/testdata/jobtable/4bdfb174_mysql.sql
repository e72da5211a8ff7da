-- The job that last took each unique key. A unique index on the jobs themselves would take gap locks, with which
-- transactions that insert unrelated jobs could deadlock.
CREATE TABLE IF NOT EXISTS {keys} (
    unique_key varbinary(64) NOT NULL PRIMARY KEY,
    job_id     varbinary(1024)
) ENGINE = InnoDB;

-- Text is binary, so that case, accents and spaces count. Times are in microseconds since 1970.
CREATE TABLE IF NOT EXISTS {table} (
    id               varbinary(1024) NOT NULL PRIMARY KEY,
    stream           varbinary(255)  NOT NULL,
    consumer_group   varbinary(255)  NOT NULL,
    type             varbinary(255)  NOT NULL,
    job_key          varbinary(1024) NOT NULL,
    args             longblob        NOT NULL, -- JSON, or empty after an erasure
    metadata         mediumblob      NOT NULL, -- JSON, or empty
    status           varbinary(16)   NOT NULL,
    attempt          integer         NOT NULL,
    error            blob            NOT NULL,
    result           longblob        NOT NULL,
    is_unique        boolean         NOT NULL,
    unique_key       varbinary(64),            -- null unless the job is unique and unfinished
    cancel_requested boolean         NOT NULL, -- until the job's event has been skipped
    version          bigint          NOT NULL,
    event_partition  integer         NOT NULL,
    event_sequence   bigint          NOT NULL, -- 0 until the first delivery
    run_at           bigint          NOT NULL,
    updated_at       bigint          NOT NULL,
    KEY by_status (status, run_at),
    KEY by_key (job_key),
    KEY by_cancel (cancel_requested)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;
