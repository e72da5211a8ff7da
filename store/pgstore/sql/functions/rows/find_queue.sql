-- find_queue reads a lane's queue, which exists only while the lane has queued events. It searches ready and delayed
-- queues from their first turns, which skips the dead versions with earlier turns. Within a turn, the newest version
-- comes first.
-- Locks: none, but progress must be at least as recent as the queues.
CREATE OR REPLACE FUNCTION {find_queue}(progress {cursors}, in_lane bigint) RETURNS SETOF {queues} LANGUAGE sql STABLE AS $$
    SELECT queue.*
    FROM (VALUES (false, progress.first_ready_turn), (true, progress.first_delayed_turn)) AS kind(is_delayed, first_turn)
    CROSS JOIN LATERAL (
        SELECT * FROM {queues} stored
        WHERE stored.group_id = progress.group_id AND stored.partition = progress.partition AND stored.lane = in_lane
          AND stored.is_delayed = kind.is_delayed AND stored.turn >= kind.first_turn
        LIMIT 1
    ) queue
    LIMIT 1
$$;
