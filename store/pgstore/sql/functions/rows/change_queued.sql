-- change_queued deletes and inserts rows in queued, the table of open events without a lease. It also updates the
-- summaries that spare fetches from reading that table: each lane's row in queues, and the counts in progress. Always
-- use this function to change individual queued events.
--
-- removed lists sequences, and any that aren't queued are ignored. served_lanes lists the lanes that a fetch has just
-- taken events from. If their rows change, they move to the back of the line, so that keys are served round-robin.
--
-- Locks: the caller has locked the cursor, and saves it.
CREATE OR REPLACE FUNCTION {change_queued}(
    INOUT progress {cursors}, now bigint, removed bigint[], added {queued}[], served_lanes bigint[] DEFAULT '{}')
LANGUAGE plpgsql AS $$
DECLARE
    deleted         {queued}[];
    changes         {queue_change}[];
    added_undelayed bigint[];
    added_due       bigint[];
BEGIN
    IF cardinality(removed) > 0 AND progress.queued_count > 0 THEN
        -- A search by ctid is fast even with wrong statistics. A partitioned table repeats ctids, so the group is compared, too; "+ 0" rules out its index.
        WITH deletion AS (
            DELETE FROM {queued} queued WHERE queued.group_id + 0 = progress.group_id AND queued.ctid = ANY (ARRAY(
                SELECT (SELECT match.ctid FROM {queued} match
                        WHERE match.group_id = progress.group_id AND match.partition = progress.partition AND match.sequence = wanted.sequence LIMIT 1)
                FROM unnest(removed) AS wanted(sequence)))
            RETURNING queued AS event
        )
        SELECT array_agg(deletion.event) INTO deleted FROM deletion;
    END IF;
    IF cardinality(added) > 0 THEN
        INSERT INTO {queued} SELECT * FROM unnest(added);
    ELSIF deleted IS NULL THEN
        RETURN;
    END IF;
    SELECT array_agg(ROW(per_lane.lane, per_lane.first_sequence, per_lane.count_change,
                         CASE WHEN per_lane.lane IN (SELECT unnest(served_lanes)) THEN now END)::{queue_change}),
           array_agg(per_lane.first_undelayed), array_agg(per_lane.first_due),
           progress.queued_count + sum(per_lane.count_change),
           progress.failed_count + sum(per_lane.failed_change),
           progress.put_off_count + sum(per_lane.put_off_change),
           least(progress.first_queued, min(per_lane.first_sequence)) -- only a lower bound, from which update_queues finds the exact value
    INTO changes, added_undelayed, added_due, progress.queued_count, progress.failed_count, progress.put_off_count, progress.first_queued
    FROM (
        SELECT event.lane, min(event.sequence) AS first_sequence, sum(event.sign) AS count_change,
               min(event.sequence) FILTER (WHERE event.sign > 0 AND event.due = 0) AS first_undelayed,
               min(event.due) FILTER (WHERE event.sign > 0 AND event.due > 0) AS first_due,
               sum(event.sign * (event.attempts > 0)::integer) AS failed_change,
               sum(event.sign * (event.attempts = 0 AND event.due > 0)::integer) AS put_off_change
        FROM (SELECT -1 AS sign, * FROM unnest(deleted) UNION ALL SELECT 1, * FROM unnest(added)) event
        GROUP BY event.lane
    ) per_lane;
    progress := {update_queues}(progress, now, changes, added_undelayed, added_due);
END $$;
