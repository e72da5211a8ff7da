-- due_lanes returns the lanes (key hashes) whose queued events a fetch may lease now, each with its first sequence, its
-- turn and its room (see lane_room). next_by_lane decides their order.
--
-- It returns up to max_lanes ready queues, longest wait first. With with_delayed, it adds up to max_lanes delayed
-- queues, so that neither kind can crowd out the other. After the clock has been set back, a ready queue can have its
-- turn in the future. Up to max_lanes of those are added with turn 0, so that they are served first and get a new turn.
--
-- It skips lanes that are blocked by their leases. There is at most one such lane per lease, so a million events behind
-- a busy key cost nothing (TestWaitingEventsCostOthersNoRows).
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {due_lanes}(
    progress {cursors}, request {fetch_request}, expired_sequences int8multirange, with_delayed boolean, max_lanes integer)
RETURNS {due_lane}[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(
        SELECT of_kind.lane
        FROM (VALUES (false, progress.first_ready_turn, request.now), -- a null matches no queue
                     (false, CASE WHEN progress.first_ready_turn IS NOT NULL THEN request.now + 1 END, 9223372036854775807),
                     (true, CASE WHEN with_delayed THEN progress.first_delayed_turn END, request.now))
            AS kind(is_delayed, first_turn, last_turn)
        CROSS JOIN LATERAL (
            SELECT ROW(queue.lane, queue.first_sequence, CASE WHEN queue.turn > request.now THEN 0 ELSE queue.turn END, allowed.room)::{due_lane} AS lane
            FROM {queues_by_turn}(progress, kind.is_delayed, kind.first_turn, kind.last_turn) queue
            CROSS JOIN LATERAL {lane_room}(progress, request, queue.lane, expired_sequences) allowed
            WHERE allowed.room > 0 LIMIT max_lanes
        ) of_kind);
END $$;
