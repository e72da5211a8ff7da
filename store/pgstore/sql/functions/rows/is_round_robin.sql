-- is_round_robin reports whether a fetch gives each key only a share of its capacity, in a partition with queued_count
-- queued events. Such a fetch may leave events behind even though it isn't full, which leaves_queued has to take into
-- account.
CREATE OR REPLACE FUNCTION {is_round_robin}(queued_count bigint, request {fetch_request}) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT queued_count > {few_events}() OR {has_rate_limits}(request)
$$;
