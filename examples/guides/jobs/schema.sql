CREATE TABLE schedules (
    id         text PRIMARY KEY,
    expression text NOT NULL,
    zone       text NOT NULL,
    next_at    timestamptz NOT NULL
);
