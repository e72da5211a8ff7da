-- turn_change builds a change for update_queues that adds and removes no events, and only recomputes the lane's turn,
-- the time from which a fetch may serve it. The new turn won't be before waits_since. If that is null, the queue keeps
-- its old waits_since.
CREATE OR REPLACE FUNCTION {turn_change}(lane bigint, waits_since bigint) RETURNS {queue_change} LANGUAGE sql IMMUTABLE AS $$
    SELECT ROW(lane, NULL, 0, waits_since)::{queue_change}
$$;
