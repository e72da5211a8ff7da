-- update_queues brings the queues table up to date after a change to queued, and is the only function that writes
-- individual queues. For each lane in changes, it deletes the row and inserts a new one if any events are left:
--
--     first_sequence   the lane's lowest sequence
--     first_undelayed  its lowest sequence without a due time, or null
--     first_due        its earliest due time, or null
--     waits_since      until when the lane is closed (see close_queues), or 0
--     is_delayed       whether it is closed or its next event has a due time; otherwise the lane is "ready"
--     turn             for a delayed lane, the time from which a fetch may serve it. A ready lane is always due, even
--                      if the clock is set back, and its turn only decides its position in line
--     version          counts down, so that an index has the new row before dead rows with the same turn
--
-- A lane's next event (head) is its lowest if the lane is ordered, and otherwise the one that is due first. A change
-- with a waits_since moves the lane to the back of the line, and closes it if that time is in the future.
-- added_undelayed and added_due have the first_undelayed and first_due of the events that each change added.
--
-- Finally it updates the low-water marks in progress. A mark that is too high would hide events from all fetches.
--
-- Locks: the caller has locked the cursor, and saves it. Only that lock prevents a lane from getting two rows.
CREATE OR REPLACE FUNCTION {update_queues}(
    INOUT progress {cursors}, now bigint, changes {queue_change}[], added_undelayed bigint[] DEFAULT NULL, added_due bigint[] DEFAULT NULL)
LANGUAGE plpgsql AS $$
BEGIN
    WITH fresh AS MATERIALIZED (
        SELECT change.lane, coalesce(old.event_count, 0) + change.count_change AS event_count, lowest.sequence AS first_sequence,
               undelayed.sequence AS first_undelayed, delayed.due AS first_due, closed.until AS waits_since, kind.is_delayed,
               CASE WHEN change.waits_since IS NOT NULL THEN greatest(change.waits_since, head.due)
                    WHEN NOT kind.is_delayed AND NOT old.is_delayed THEN old.turn
                    ELSE greatest(least(old.turn, now), closed.until, head.due) END AS turn,
               coalesce(old.version - 1, 0) AS version,
               (SELECT match.ctid FROM {queues} match
                WHERE (match.group_id, match.partition, match.lane, match.is_delayed, match.turn, match.version)
                      = (old.group_id, old.partition, old.lane, old.is_delayed, old.turn, old.version) LIMIT 1) AS old_location
        FROM unnest(changes, added_undelayed, added_due) AS change(lane, first_sequence, count_change, waits_since, first_undelayed, first_due)
        LEFT JOIN LATERAL {find_queue}(progress, change.lane) old ON true
        LEFT JOIN LATERAL (
            SELECT sequence, due FROM {events_in_lane}(progress, change.lane, least(change.first_sequence, old.first_sequence)) LIMIT 1
        ) lowest ON true
        LEFT JOIN LATERAL (
            SELECT sequence FROM {undelayed_in_lane}(progress, change.lane, least(change.first_undelayed, old.first_undelayed)) LIMIT 1
        ) undelayed ON true
        LEFT JOIN LATERAL (
            SELECT due FROM {delayed_in_lane}(progress, change.lane, least(change.first_due, old.first_due)) LIMIT 1
        ) delayed ON true
        CROSS JOIN LATERAL (
            SELECT CASE WHEN {is_ordered_lane}(progress, change.lane) THEN lowest.due WHEN undelayed.sequence IS NULL THEN delayed.due ELSE 0 END AS due
        ) head
        CROSS JOIN LATERAL (SELECT coalesce(change.waits_since, old.waits_since) AS since) waits
        CROSS JOIN LATERAL (SELECT CASE WHEN waits.since > now THEN waits.since ELSE 0 END AS until) closed
        CROSS JOIN LATERAL (SELECT head.due > 0 OR closed.until > 0 AS is_delayed) kind
    ), removed AS (
        -- A search by ctid is fast even with wrong statistics. A partitioned table repeats ctids, so the group is
        -- compared, too; "+ 0" rules out its index.
        DELETE FROM {queues} queue WHERE queue.group_id + 0 = progress.group_id AND queue.ctid = ANY (ARRAY(SELECT old_location FROM fresh))
        RETURNING true
    ), written AS (
        INSERT INTO {queues} (group_id, partition, lane, event_count, first_sequence, first_undelayed, first_due, waits_since, turn, is_delayed, version)
        SELECT progress.group_id, progress.partition, lane, event_count, first_sequence, first_undelayed, first_due, waits_since, turn, is_delayed, version
        FROM fresh
        WHERE first_sequence IS NOT NULL AND (SELECT count(*) FROM removed) >= 0 -- delete first: before migration 29, lanes are unique
        RETURNING turn, is_delayed
    )
    SELECT least(progress.first_ready_turn, min(turn) FILTER (WHERE NOT is_delayed)),
           least(progress.first_delayed_turn, min(turn) FILTER (WHERE is_delayed))
    INTO progress.first_ready_turn, progress.first_delayed_turn FROM written;

    -- These are statements of their own, because the one above does not see its own writes.
    SELECT (SELECT turn FROM {queues_by_turn}(progress, delayed => false, from_turn => progress.first_ready_turn) LIMIT 1),
           (SELECT queued.sequence FROM {queued} queued
            WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition AND queued.sequence >= progress.first_queued
            ORDER BY queued.sequence LIMIT 1)
    INTO progress.first_ready_turn, progress.first_queued;
    -- A lane with a late retry leaves a dead row at that turn whenever it becomes ready. While a queue is ready, the
    -- partition is due anyway, so a mark in the future may stay too low, and nobody has to read these rows.
    IF progress.first_delayed_turn <= now OR (progress.first_delayed_turn > now AND progress.first_ready_turn IS NULL) THEN
        SELECT turn INTO progress.first_delayed_turn FROM {queues_by_turn}(progress, delayed => true, from_turn => progress.first_delayed_turn) LIMIT 1;
    END IF;
END $$;
