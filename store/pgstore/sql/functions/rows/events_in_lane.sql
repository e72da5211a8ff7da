-- events_in_lane returns the queued events of a lane by sequence, from from_sequence on. A caller's LIMIT ends the
-- scan. "attempts >= 0" selects the partial index, and "+ 0" rules out the primary key. next_by_lane, update_queues and
-- select_for_repair rely on that order.
-- Locks: none.
CREATE OR REPLACE FUNCTION {events_in_lane}(progress {cursors}, in_lane bigint, from_sequence bigint) RETURNS SETOF {queued}
LANGUAGE sql STABLE AS $$
    SELECT * FROM {queued} queued
    WHERE queued.lane = in_lane AND queued.attempts >= 0 AND queued.sequence >= from_sequence AND queued.group_id + 0 = progress.group_id
    ORDER BY queued.sequence
$$;
