-- SQLite can't add a column only if it is missing, so a new table starts without the columns that follow.
CREATE TABLE IF NOT EXISTS {table} (
    id               text    NOT NULL PRIMARY KEY,
    stream           text    NOT NULL,
    consumer_group   text    NOT NULL,
    type             text    NOT NULL,
    job_key          text    NOT NULL,
    args             text    NOT NULL,
    metadata         text    NOT NULL,
    status           text    NOT NULL,
    attempt          integer NOT NULL,
    error            text    NOT NULL,
    result           text    NOT NULL,
    is_unique        boolean NOT NULL,
    unique_key       text,
    cancel_requested boolean NOT NULL,
    version          bigint  NOT NULL,
    event_partition  integer NOT NULL,
    event_sequence   bigint  NOT NULL,
    run_at           bigint  NOT NULL,
    updated_at       bigint  NOT NULL
);
