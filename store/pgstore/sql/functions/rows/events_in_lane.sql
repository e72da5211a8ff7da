-- events_in_lane returns a lane's queued events from from_sequence on. Callers rely on the order by sequence, and their
-- LIMIT ends the scan. "attempts >= 0" selects the partial index, and "+ 0" keeps the planner off the primary key.
-- Locks: none.
CREATE OR REPLACE FUNCTION {events_in_lane}(progress {cursors}, in_lane bigint, from_sequence bigint) RETURNS SETOF {queued}
LANGUAGE sql STABLE AS $$
    SELECT * FROM {queued} queued
    WHERE queued.lane = in_lane AND queued.attempts >= 0 AND queued.sequence >= from_sequence AND queued.group_id + 0 = progress.group_id
    ORDER BY queued.sequence
$$;
