-- Installs version @LATEST of Rheo's schema. Every statement is safe to rerun after an interruption.
-- When you upgrade Rheo, keep this file and add the output of: rheo migrate --print --after @LATEST
--
-- Text is stored as bytes and times as microseconds since 1970, so that collations and time zones cannot change them.

-- Two checks stop the script if an existing store has lost tables, because empty ones would not match the others.
-- A script cannot raise an error conditionally, so a failed check tries to use its message as the sql_mode.
SET @rheo_refusal = 'some of Rheo''s tables are missing: restore a backup or remove the others to start over (see rheo doctor)';
SET @rheo_tables = (
    SELECT COALESCE(GROUP_CONCAT(SUBSTRING(table_name, LENGTH('@PREFIX') + 1)), '-') FROM information_schema.tables
    WHERE table_schema = DATABASE() AND table_name IN (
    @TABLE_NAMES));
SET SESSION sql_mode = IF(@rheo_tables = '-' OR FIND_IN_SET('migrations', @rheo_tables), @@sql_mode, @rheo_refusal);

-- The migrations that have been applied. Rheo ignores the rows with a negative version.
@COPY TABLE migrations

-- The second check looks for the tables of each applied migration.
SET @rheo_missing = (SELECT COUNT(*) FROM {migrations} WHERE (version, 0) IN (
    @TABLE_CHECKS));
SET SESSION sql_mode = IF(@rheo_missing = 0, @@sql_mode, @rheo_refusal);

-- A lease that lets only one process migrate at a time.
@COPY TABLE schema_lease

-- The streams and their settings.
@COPY TABLE streams

-- Each partition's range of sequence numbers. An append locks the row, so that the numbers have no gaps.
@COPY TABLE partitions

-- The event log. It grows until retention removes old events.
@COPY TABLE events

-- An index by key for streams with IndexKeys. It is a separate table so that other streams don't pay for it.
@COPY TABLE keys

-- The outbox. Your transactions insert events here, and Rheo moves them to the log after the commit.
@COPY TABLE pending

-- Scheduled events, which wait here until they are due.
@COPY TABLE scheduled

-- Copies of events that retention has removed from the log, but that a group still needs, such as dead letters.
@COPY TABLE kept

-- The time range of each block of events, which lets a query by time skip the other blocks.
@COPY TABLE time_marks

-- The consumer groups and their settings.
@COPY TABLE groups

-- A ledger is a group's progress in one partition, encoded as a single value.
@COPY TABLE ledgers

-- Rows that processes lock in order to take turns at a ledger. They contain no data.
@COPY TABLE ledger_queues

-- Waiting events that were moved out of a ledger to keep it small.
@COPY TABLE waiting

-- The dead letters: events that a group has given up on.
@COPY TABLE rejected

-- The number of dead letters in partitions that have many, so that monitoring doesn't have to count them.
@COPY TABLE rejected_counts

-- The state of rate limits, throttles and paused keys, and the leases that your transactions acknowledge.
@COPY TABLE limits

-- Deleted streams and groups whose rows are still being removed.
@COPY TABLE deleted

-- The events, with readable text and times in UTC.
@COPY VIEW event_log

-- The dead letters, with their payloads.
@COPY VIEW dead_letters

-- Each group's progress and backlog, per partition. The view is long because it decodes the ledgers.
@COPY VIEW lag

-- If the script runs on an older schema, these statements convert its groups, as the migration 0012_one_layout does.
UPDATE {ledgers} SET version = -version WHERE group_id > 0 AND version > 0;
DELETE FROM {limits} WHERE group_id = -2 AND id = 0;

-- This one gives its groups back the limits that policies had raised, as the migration 0013_attempts does.
UPDATE {groups} g JOIN (
    SELECT s.id AS stream_id, listed.group_name, listed.raised_from, listed.raised_to
    FROM {streams} s, JSON_TABLE(IF(s.config = '', 'null', CONVERT(s.config USING utf8mb4)), '$.job_tables[*]' COLUMNS (
        group_name VARCHAR(255) CHARACTER SET utf8mb4 PATH '$.group', raised_from INT PATH '$.raised_from', raised_to INT PATH '$.raised_to')) listed
    WHERE listed.raised_from IS NOT NULL AND NOT EXISTS (SELECT 1 FROM {migrations} WHERE version = 13)
) raised ON raised.stream_id = g.stream_id AND CAST(raised.group_name AS BINARY) = g.name
SET g.config = CONVERT(
    REGEXP_REPLACE(CONVERT(g.config USING utf8mb4), '"max_attempts": ?-?[0-9]+', CONCAT('"max_attempts":', raised.raised_from)) USING utf8mb4)
WHERE raised.raised_to IN (JSON_EXTRACT(CONVERT(g.config USING utf8mb4), '$.max_attempts') + 0, raised.raised_from)
  AND CONVERT(g.config USING utf8mb4) NOT REGEXP '"strict_order": ?true';

-- Record the migrations that this baseline stands for.
INSERT IGNORE INTO {migrations} (version) VALUES
    @VERSION_ROWS;
