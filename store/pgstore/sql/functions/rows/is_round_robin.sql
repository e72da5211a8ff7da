-- is_round_robin reports whether a fetch gives each key only a share of its capacity, in a partition with so many queued events. Then it may leave events
-- although it has capacity left. next_by_lane shares by this rule, and leaves_queued concludes from it whether another fetch would find anything.
CREATE OR REPLACE FUNCTION {is_round_robin}(queued_count bigint, request {fetch_request}) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT queued_count > {few_events}() OR {has_rate_limits}(request)
$$;
