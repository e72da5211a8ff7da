-- delayed_in_lane returns the queued events of a lane by their due time, from from_due on, which must be above 0. "due
-- >= 0" selects the partial index, and "+ 0" rules out the primary key. next_by_lane, update_queues and count_in_queue
-- read the front of a queue with it, and so rely on its order.
-- Locks: none.
CREATE OR REPLACE FUNCTION {delayed_in_lane}(progress {cursors}, in_lane bigint, from_due bigint) RETURNS SETOF {queued}
LANGUAGE sql STABLE AS $$
    SELECT * FROM {queued} queued
    WHERE queued.lane = in_lane AND queued.due >= 0 AND queued.due >= from_due AND queued.group_id + 0 = progress.group_id
    ORDER BY queued.due, queued.sequence
$$;
