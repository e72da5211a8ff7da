-- has_rate_limits reports whether a fetch has store.Turns. Such a fetch never leases straight from the log, and sends
-- all events through their keys' queues.
CREATE OR REPLACE FUNCTION {has_rate_limits}(request {fetch_request}) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT request.turn_per_key IS NOT NULL
$$;
