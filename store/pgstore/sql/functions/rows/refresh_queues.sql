-- refresh_queues updates the table queues after a change of the table queued, which has a group's unfinished events that are not leased. A lane is the
-- hash of an event key. queues has a summary row for each lane with queued events, so that a fetch can choose keys without reading their events. Only this
-- function inserts or updates these rows. For each lane in changes, it deletes the row if no event is left, and otherwise computes:
--
--     first_sequence  the lane's lowest sequence
--     waits_since     until when the lane is closed (see close_queues), or 0
--     is_delayed      whether it is closed, or its next event has a due time; if not, the lane is "ready"
--     turn            for a delayed lane, from when a fetch may serve it. A ready lane is always due, whatever the clock
--                     says: its turn only sorts it among the others
--
-- A change with a waits_since puts the lane behind the others, and closes it if that time is in the future.
--
-- The next event (head) is the lowest one in an ordered lane, and otherwise the one that is due first.
--
-- Then it stores the partition's earliest turns and lowest queued sequence in progress, the group's row in cursors. Later index scans start at these
-- three lower bounds, and so skip the deleted rows that vacuum has not removed yet. A bound that is too high would hide events from all fetches.
--
-- Locks: the caller has locked the cursor, and saves it.
-- sql/migrations/0024_rows.sql defines the tables and types. A change of the code needs a new migration; see functions.go.
CREATE OR REPLACE FUNCTION {refresh_queues}(INOUT progress {cursors}, now bigint, changes {queue_change}[]) LANGUAGE plpgsql AS $$
DECLARE
    new_ready_turn   bigint; -- the earliest among the changed queues
    new_delayed_turn bigint;
BEGIN
    WITH fresh AS MATERIALIZED (
        SELECT change.lane, coalesce(old.event_count, 0) + change.count_change AS event_count, lowest.sequence AS first_sequence,
               closed.until AS waits_since, kind.is_delayed,
               CASE WHEN change.waits_since IS NOT NULL THEN greatest(change.waits_since, head.due)
                    WHEN NOT kind.is_delayed AND NOT old.is_delayed THEN old.turn
                    ELSE greatest(least(old.turn, now), closed.until, head.due) END AS turn
        FROM unnest(changes) change
        LEFT JOIN LATERAL {find_queue}(progress, change.lane) old ON true
        CROSS JOIN LATERAL (SELECT coalesce(change.waits_since, old.waits_since) AS since) waits
        CROSS JOIN LATERAL (SELECT CASE WHEN waits.since > now THEN waits.since ELSE 0 END AS until) closed
        LEFT JOIN LATERAL {queue_front}(
            progress, change.lane, least(change.first_sequence, old.first_sequence), by_sequence => true, max_events => 1) lowest ON true
        LEFT JOIN LATERAL {queue_front}(
            progress, change.lane, lowest.sequence, by_sequence => {is_ordered_lane}(progress, change.lane), max_events => 1) head ON true
        CROSS JOIN LATERAL (SELECT head.due > 0 OR closed.until > 0 AS is_delayed) kind
    ), emptied AS (
        -- A search by ctid is fast even with wrong statistics. A partitioned table repeats ctids, so the group is compared, too; "+ 0" rules out its index.
        DELETE FROM {queues} queue WHERE queue.group_id + 0 = progress.group_id AND queue.ctid = ANY (ARRAY(
            SELECT (SELECT match.ctid FROM {queues} match
                    WHERE match.group_id = progress.group_id AND match.partition = progress.partition AND match.lane = fresh.lane LIMIT 1)
            FROM fresh WHERE fresh.first_sequence IS NULL))
    ), written AS (
        INSERT INTO {queues} (group_id, partition, lane, event_count, first_sequence, waits_since, turn, is_delayed)
        SELECT progress.group_id, progress.partition, lane, event_count, first_sequence, waits_since, turn, is_delayed
        FROM fresh WHERE first_sequence IS NOT NULL
        ON CONFLICT (group_id, partition, lane) DO UPDATE
        SET event_count = excluded.event_count, first_sequence = excluded.first_sequence, waits_since = excluded.waits_since, turn = excluded.turn,
            is_delayed = excluded.is_delayed
    )
    SELECT min(turn) FILTER (WHERE NOT is_delayed), min(turn) FILTER (WHERE is_delayed) INTO new_ready_turn, new_delayed_turn FROM fresh;

    -- This is a statement of its own, because the one above does not see its own writes.
    SELECT (SELECT turn FROM {queues_by_turn}(progress, delayed => false, from_turn => least(progress.first_ready_turn, new_ready_turn)) LIMIT 1),
           (SELECT turn FROM {queues_by_turn}(progress, delayed => true, from_turn => least(progress.first_delayed_turn, new_delayed_turn)) LIMIT 1),
           (SELECT queued.sequence FROM {queued} queued
            WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition AND queued.sequence >= progress.first_queued
            ORDER BY queued.sequence LIMIT 1)
    INTO progress.first_ready_turn, progress.first_delayed_turn, progress.first_queued;
END $$;
