CREATE TABLE schedules (
    id         text PRIMARY KEY,
    expression text NOT NULL,
    zone       text NOT NULL,
    next_at    timestamptz NOT NULL
);

CREATE TABLE waiting_jobs (
    key      text PRIMARY KEY,
    event_id text NOT NULL
);

CREATE TABLE handled_events (
    stream     text NOT NULL,
    group_name text NOT NULL,
    event_id   text NOT NULL,
    attempt    integer NOT NULL,
    handled_at timestamptz NOT NULL DEFAULT clock_timestamp()
);
CREATE INDEX ON handled_events (event_id);
