-- delayed_in_lane returns a lane's queued events in order of due time, starting at from_due, which must be positive.
-- Callers read the front of a queue with it, and rely on the order. "due >= 0" selects the partial index, and "+ 0"
-- keeps the planner off the primary key.
-- Locks: none.
CREATE OR REPLACE FUNCTION {delayed_in_lane}(progress {cursors}, in_lane bigint, from_due bigint) RETURNS SETOF {queued}
LANGUAGE sql STABLE AS $$
    SELECT * FROM {queued} queued
    WHERE queued.lane = in_lane AND queued.due >= 0 AND queued.due >= from_due AND queued.group_id + 0 = progress.group_id
    ORDER BY queued.due, queued.sequence
$$;
