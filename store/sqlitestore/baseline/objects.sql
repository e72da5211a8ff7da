-- The streams and their settings. All times are microseconds since 1970.
CREATE TABLE {streams} (
  id         INTEGER PRIMARY KEY,
  name       TEXT NOT NULL UNIQUE,
  partitions INTEGER NOT NULL,
  first_log  INTEGER NOT NULL UNIQUE,
  signals    INTEGER NOT NULL DEFAULT 0, -- increases when deliveries become available again
  created_at INTEGER NOT NULL,
  config     TEXT NOT NULL DEFAULT '{}'
);

-- Each partition's range of sequence numbers.
CREATE TABLE {partitions} (
  log       INTEGER PRIMARY KEY,
  stream_id INTEGER NOT NULL,
  partition INTEGER NOT NULL,
  high      INTEGER NOT NULL DEFAULT 0,
  low       INTEGER NOT NULL DEFAULT 1,
  UNIQUE (stream_id, partition)
);

-- The event log. It grows until retention removes old events.
CREATE TABLE {events} (
  place      INTEGER PRIMARY KEY, -- log << 40 | sequence, which keeps a partition's events together and in order
  stream_id  INTEGER NOT NULL,
  log        INTEGER NOT NULL,
  id         TEXT NOT NULL,
  timestamp  INTEGER NOT NULL,
  key        TEXT NOT NULL,
  type       TEXT NOT NULL,
  metadata   TEXT,
  payload    TEXT NOT NULL, -- empty if the event was erased
  is_indexed INTEGER NOT NULL DEFAULT 0
);
@COPY INDEX events_by_id
@COPY INDEX events_by_time
@COPY INDEX events_by_key

-- Scheduled events, which wait here until they are due.
@COPY TABLE scheduled
@COPY INDEX scheduled_by_name
@COPY INDEX scheduled_by_time

-- The time range of each block of events, which lets a query by time skip the other blocks.
@COPY TABLE time_marks

-- The consumer groups and their settings.
CREATE TABLE {groups} (
  id           INTEGER PRIMARY KEY,
  stream_id    INTEGER NOT NULL,
  name         TEXT NOT NULL,
  max_attempts INTEGER NOT NULL,
  ordering     TEXT NOT NULL,
  created_at   INTEGER NOT NULL,
  config       TEXT NOT NULL DEFAULT '{}',
  seen_at      INTEGER NOT NULL DEFAULT 0, -- when a consumer was last active
  letters      INTEGER NOT NULL DEFAULT 0, -- the number of dead letters
  UNIQUE (stream_id, name)
);

-- A ledger is a group's progress in one partition, encoded as a single value.
@COPY TABLE ledgers

-- Waiting events that were moved out of a ledger to keep it small.
@COPY TABLE waiting
@COPY INDEX waiting_by_sequence
@COPY INDEX waiting_by_lane
@COPY INDEX waiting_by_turn

-- The dead letters: events that a group has given up on.
@COPY TABLE dead_letters

-- The state of rate limits, throttles and paused keys.
@COPY TABLE limits
@COPY INDEX limits_by_expiry

-- These triggers keep each group's dead-letter count up to date.
@COPY TRIGGER count_added_letter
@COPY TRIGGER count_removed_letter

-- A partition's time marks are deleted with it.
@COPY TRIGGER time_marks_delete

-- The events, with their stream's name and their sequence number.
@COPY VIEW event_log

-- The dead letters, with their payloads.
@COPY VIEW dead_letter_log

-- Record the migrations that this baseline stands for.
INSERT INTO {schema} (version) SELECT * FROM (VALUES
    @VERSION_ROWS)
WHERE NOT EXISTS (SELECT 1 FROM {schema});
