-- due_lanes returns the keys whose queued events a fetch may lease now, each as its lane: the hash of the key. Each
-- comes with its first sequence, its turn and its room (see lane_room). next_by_lane decides their order.
--
-- It returns up to max_lanes whose queue is ready, and picks the keys with the longest wait. With with_delayed, it adds
-- as many delayed ones. So neither kind can crowd out the other. A queue that is not delayed can have its turn in the
-- future, after the clock was set back. Up to max_lanes of these are added with the turn 0, so that round-robin serves
-- them first, and they get a new turn.
--
-- It skips the lanes that their leases block. There are at most as many of these as leases, so a million events behind a busy key cost nothing;
-- TestWaitingEventsCostOthersNoRows checks that.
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
