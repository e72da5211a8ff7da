-- lane_room returns how many more of a lane's events a fetch may lease: the per-key limits minus the lane's leases, not
-- counting those in expired_sequences. The result can be negative. Events without a key have no such limit. lease_live
-- and the shortcut in find_blocked bypass this function, and count_in_queue repeats its limits for statistics.
--
-- With order per key, the room is 0 if another fetch holds a lease in the lane. It is also 0 if a leased event was
-- deferred by the circuit breaker and not woken, because that event will probably fail again and the events behind it
-- would be leased in vain.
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
