-- undelayed_in_lane is like events_in_lane, for the events without a due time. Callers read the front of a queue with
-- it, and rely on the order.
-- Locks: none.
CREATE OR REPLACE FUNCTION {undelayed_in_lane}(progress {cursors}, in_lane bigint, from_sequence bigint) RETURNS SETOF {queued}
LANGUAGE sql STABLE AS $$
    SELECT * FROM {queued} queued
    WHERE queued.lane = in_lane AND queued.due = 0 AND queued.sequence >= from_sequence AND queued.group_id + 0 = progress.group_id
    ORDER BY queued.sequence
$$;
