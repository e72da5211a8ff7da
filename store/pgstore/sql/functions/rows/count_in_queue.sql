-- count_in_queue serves the statistics of count_queued; no fetch depends on it. In the queue of one key, it counts the events that a fetch could lease
-- now, and those that wait for a time. The queue's turn is the time from which a fetch may serve it. Progress is the group's row in cursors.
--
-- It reads only the max_events that are due first. If one of them is not due, it has seen all due events, and the others wait for a time. Otherwise the
-- count is partial: only the next event counts as waiting for a time, and only if its due time is what postpones the turn.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {count_in_queue}(progress {cursors}, queue {queues}, now bigint, max_per_key integer, max_events integer)
RETURNS TABLE (ready bigint, waiting_for_time bigint, is_partial boolean) LANGUAGE sql STABLE AS $$
    SELECT least(queue.event_count - not_due.events, CASE -- a null sets no bound
               WHEN queue.is_delayed AND queue.turn > now THEN 0
               WHEN {is_ordered_lane}(progress, queue.lane) THEN (leased.events = 0)::integer
               WHEN queue.lane >= 0 AND max_per_key > 0 THEN greatest(max_per_key - leased.events, 0) END), -- a negative lane has no key
           not_due.events,
           due.events = max_events
    FROM (
        SELECT count(*) AS events
        FROM (
            SELECT FROM {undelayed_in_lane}(progress, queue.lane, queue.first_undelayed)
            UNION ALL
            SELECT FROM {delayed_in_lane}(progress, queue.lane, queue.first_due) delayed WHERE delayed.due <= now
            LIMIT least(queue.event_count, max_events)
        ) event
    ) due
    CROSS JOIN LATERAL (
        SELECT CASE WHEN due.events < max_events THEN queue.event_count - due.events
                    ELSE (queue.is_delayed AND queue.turn > greatest(queue.waits_since, now))::integer END AS events
    ) not_due
    CROSS JOIN LATERAL (
        SELECT count(*) AS events FROM {leases_in_lane}(progress, queue.lane) WHERE queue.turn <= now OR NOT queue.is_delayed
    ) leased
$$;
