-- The job that last took each unique key. A unique index on the jobs themselves would take gap locks, with which
-- transactions that insert unrelated jobs could deadlock.
CREATE TABLE IF NOT EXISTS {keys} (
    unique_key varbinary(64) NOT NULL PRIMARY KEY,
    job_id     varbinary(1024)
) ENGINE = InnoDB;

-- Text is binary, so that case, accents and spaces count. Times are in microseconds since 1970.
CREATE TABLE IF NOT EXISTS {table} (
    id                varbinary(1024) NOT NULL PRIMARY KEY,
    stream            varbinary(255)  NOT NULL,
    consumer_group    varbinary(255)  NOT NULL,
    type              varbinary(255)  NOT NULL,
    job_key           varbinary(1024) NOT NULL,
    args              longblob        NOT NULL,               -- JSON, or empty after an erasure
    metadata          mediumblob      NOT NULL,               -- JSON, or empty
    status            varbinary(16)   NOT NULL,
    attempt           integer         NOT NULL,
    error             blob            NOT NULL,
    result            longblob        NOT NULL,
    is_unique         boolean         NOT NULL,
    unique_key        varbinary(64),                          -- null unless the job is unique and unfinished
    cancel_requested  boolean         NOT NULL,               -- until the job's event has been skipped
    version           bigint          NOT NULL,
    event_partition   integer         NOT NULL,
    event_sequence    bigint          NOT NULL,               -- 0 until the first delivery
    run_at            bigint          NOT NULL,
    updated_at        bigint          NOT NULL,
    stream_id         varbinary(32)   NOT NULL DEFAULT x'',   -- empty until a stream has claimed the row
    event_id          varbinary(255)  NOT NULL DEFAULT x'',   -- may be empty if it follows from id
    event_time        bigint          NOT NULL DEFAULT 0,
    revision          bigint          NOT NULL DEFAULT 1,
    stopping_key      varbinary(64)   NOT NULL DEFAULT x'',   -- unique_key while the job is being cancelled
    is_result_encoded boolean         NOT NULL DEFAULT FALSE, -- in Base64, because it isn't text
    attempts          mediumblob,                             -- JSON
    progress          blob,
    queue_id          varbinary(32)   NOT NULL DEFAULT x'',   -- in a priority class, the ID of the queue's own stream
    batch_id          varbinary(300)  NOT NULL DEFAULT x'',   -- the ID of the batch's last job
    KEY in_status (stream_id, status, run_at),
    KEY of_key (stream_id, job_key, status, run_at),
    KEY of_batch (batch_id, status),
    KEY cancelled (cancel_requested, status, stream_id, run_at),
    KEY finished (stream_id, cancel_requested, status, updated_at)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;
