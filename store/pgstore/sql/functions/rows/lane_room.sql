-- lane_room returns how many more events of a lane a fetch may lease. It subtracts the lane's leases from the limits
-- per key, but not those in expired_sequences. The result can be negative. Events without a key have no such limit.
-- lease_live and the shortcut of find_blocked do not ask it, and count_in_queue repeats the limits for statistics.
--
-- With order per key, the room is 0 if another fetch has leased an event of the lane. It is also 0 if a leased event is
-- held and not woken: that will probably fail again, so those behind it would be leased in vain.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {lane_room}(progress {cursors}, request {fetch_request}, in_lane bigint, expired_sequences int8multirange)
RETURNS TABLE (room bigint) LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN in_lane < 0 THEN request.max_events
                WHEN progress.has_key_order AND bool_or(lease.claim <> request.claim OR (lease.is_held AND NOT lease.is_woken)) THEN 0
                ELSE least( -- a limit that the request does not have is null, and is ignored
                    request.max_events,
                    request.max_per_key - count(*),
                    request.turn_per_key - count(*) FILTER (WHERE lease.claim = request.claim)) END
    FROM {leases_in_lane}(progress, in_lane) lease
    WHERE ({keys_can_block}(progress, request) OR {has_rate_limits}(request)) -- otherwise no lease needs to be read
      AND NOT expired_sequences @> lease.sequence
$$;
