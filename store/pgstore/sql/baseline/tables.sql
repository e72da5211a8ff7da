-- The baseline's tables and indexes. A table is written out here only if a later migration has altered it, with its
-- columns in the order that the migrations produce. The text below is part of the output of Baseline.
-- Callers: baselineSQL in schema_baseline.go.

-- Times in bigint columns are microseconds since 1970. Several indexes have a condition that is always true, which
-- stops the planner from choosing them for other statements when a table's statistics are stale.

-- The migrations that have been applied. Rheo ignores the rows with a negative version.
CREATE TABLE IF NOT EXISTS {migrations} (
    version    integer PRIMARY KEY,
    applied_at timestamptz NOT NULL DEFAULT now()
);

-- The streams and their settings.
CREATE TABLE {streams} (
    id         bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    name       text COLLATE "C" UNIQUE, -- null while the stream is being deleted
    partitions integer NOT NULL,
    created_at timestamptz NOT NULL,
    config     jsonb NOT NULL DEFAULT '{}'
);

-- Each partition's range of sequence numbers. An append locks the row, so that the numbers have no gaps.
CREATE TABLE {partitions} (
    stream_id      bigint  NOT NULL REFERENCES {streams},
    partition      integer NOT NULL,
    high           bigint  NOT NULL DEFAULT 0,
    first          bigint  NOT NULL DEFAULT 1,
    indexed_stream bigint, -- the stream_id if the stream has IndexKeys
    PRIMARY KEY (stream_id, partition)
) WITH (fillfactor = 30, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500, autovacuum_vacuum_cost_delay = 0);

-- The event log. It grows until retention removes old events.
CREATE TABLE {events} (
    stream_id      bigint      NOT NULL,
    sequence       bigint      NOT NULL,
    ts             timestamptz NOT NULL,
    partition      integer     NOT NULL,
    id             text COLLATE "C" NOT NULL,
    key            text COLLATE "C" NOT NULL,
    type           text COLLATE "C" NOT NULL,
    metadata       jsonb,
    payload        jsonb,  -- null if the event was erased
    indexed_stream bigint, -- copied from the partition
    PRIMARY KEY (stream_id, partition, sequence)
);
@COPY INDEX events_id
@COPY INDEX events_key

-- The outbox. Your transactions insert events here, and Rheo moves them to the log after the commit.
CREATE TABLE {pending} (
    serial    bigint GENERATED ALWAYS AS IDENTITY,
    stream_id bigint      NOT NULL,
    ts        timestamptz NOT NULL,
    partition integer     NOT NULL,
    id        text COLLATE "C" NOT NULL,
    key       text COLLATE "C" NOT NULL,
    type      text COLLATE "C" NOT NULL,
    metadata  jsonb,
    payload   jsonb NOT NULL,
    new_id    boolean NOT NULL DEFAULT false, -- Rheo generated the ID, so it cannot be a duplicate
    PRIMARY KEY (stream_id, serial)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500, autovacuum_vacuum_cost_delay = 0);
@COPY INDEX pending_id

-- How far each stream's outbox has been emptied, so that searches can skip its dead rows.
@COPY TABLE moved

-- Scheduled events, which wait here until they are due.
@COPY TABLE scheduled
@COPY INDEX scheduled_due

-- Copies of events that retention has removed from the log, but that a group still needs, such as dead letters.
@COPY TABLE kept
@COPY INDEX kept_id
@COPY INDEX kept_key

-- The time range of each block of events, which lets a query by time skip the other blocks.
@COPY TABLE time_marks

-- The consumer groups and their settings.
CREATE TABLE {groups} (
    id         bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    stream_id  bigint NOT NULL REFERENCES {streams},
    name       text COLLATE "C", -- null while the group is being deleted
    created_at timestamptz NOT NULL,
    config     jsonb NOT NULL,
    seen_at    timestamptz NOT NULL DEFAULT now(), -- when a consumer was last active
    UNIQUE (stream_id, name)
);
@COPY INDEX groups_deleted

-- Each group's position and counters, per partition.
@COPY TABLE cursors

-- The events that are leased to a consumer.
@COPY TABLE in_flight
@COPY INDEX in_flight_expires
@COPY INDEX in_flight_lane
@COPY INDEX in_flight_runs

-- The new expiry times of leases that were renewed.
CREATE TABLE {renewals} (
    group_id  bigint  NOT NULL,
    sequence  bigint  NOT NULL,
    claim     bigint  NOT NULL,
    expires   bigint  NOT NULL,
    partition integer NOT NULL,
    is_alone  boolean NOT NULL,
    lane      bigint,
    PRIMARY KEY (group_id, partition, sequence)
) WITH (fillfactor = 50, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500, vacuum_truncate = false);
@COPY INDEX renewals_expires
@COPY INDEX renewals_lane

-- The events that are waiting for a retry, for a limit, or for an earlier event with the same key.
@COPY TABLE queued
@COPY INDEX queued_in_order
@COPY INDEX queued_due
@COPY INDEX queued_suspects

-- One row per key that has queued events, so that keys can take turns.
CREATE TABLE {queues} (
    group_id        bigint  NOT NULL,
    lane            bigint  NOT NULL, -- the key's hash
    event_count     bigint  NOT NULL,
    first_sequence  bigint  NOT NULL,
    waits_since     bigint  NOT NULL, -- when the queue was created or last served
    turn            bigint  NOT NULL, -- when it may be served next
    partition       integer NOT NULL,
    is_delayed      boolean NOT NULL, -- its next event has failed, or has a due time
    version         bigint  NOT NULL DEFAULT 0,
    first_undelayed bigint DEFAULT 0,
    first_due       bigint DEFAULT 1,
    PRIMARY KEY (group_id, partition, lane, is_delayed, turn, version)
) WITH (autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 500, vacuum_truncate = false);
@COPY INDEX queues_turn

-- The acknowledgements of your open transactions. A trigger applies and removes them at the commit.
@COPY TABLE noted

-- The dead letters: events that a group has given up on.
@COPY TABLE rejected

-- The number of dead letters, so that monitoring doesn't have to count them.
@COPY TABLE rejected_counts

-- The state of rate limits, throttles and paused keys.
@COPY TABLE limits
@COPY INDEX limits_expires

-- Lists each group's partitions. Repairs, erasures and deletions lock these rows before the cursors.
CREATE TABLE {ledgers} (
    group_id  bigint  NOT NULL REFERENCES {groups},
    partition integer NOT NULL,
    token     bigint  NOT NULL DEFAULT uuid_hash_extended(gen_random_uuid(), 0), -- a secret; see count_for_view
    PRIMARY KEY (group_id, partition)
);
