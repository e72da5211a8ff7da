-- find_queue reads the queue of a lane. There is none if no event of the lane is queued. It searches each kind of queue
-- from its first turn, and so skips the dead versions of earlier turns. Within a turn, the newest version comes first.
-- Locks: none, but progress must be as new as the queues.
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
