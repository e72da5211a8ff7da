-- turn_change builds a change for update_queues that adds and removes no event. It only has the turn of a lane's queue computed anew: the time from which
-- a fetch may serve it. That will not be before waits_since; if this is null, the queue keeps its old value.
CREATE OR REPLACE FUNCTION {turn_change}(lane bigint, waits_since bigint) RETURNS {queue_change} LANGUAGE sql IMMUTABLE AS $$
    SELECT ROW(lane, NULL, 0, waits_since)::{queue_change}
$$;
