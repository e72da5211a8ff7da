-- count_in_queue counts, for count_queued's statistics, how many events in one key's queue could be leased now and how
-- many are waiting for a due time. The queue's turn is the time from which a fetch may serve it.
--
-- It reads up to max_events due events and, if there are more, up to max_events that aren't due. If either scan reaches
-- its end, the counts are exact. Otherwise is_partial is true, and it assumes that the queue has the same proportion of
-- delayed events as the partition, with evenly spread due times.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {count_in_queue}(progress {cursors}, queue {queues}, now bigint, max_per_key integer, max_events integer)
RETURNS TABLE (ready bigint, waiting_for_time bigint, is_partial boolean) LANGUAGE sql STABLE AS $$
    SELECT least(queue.event_count - not_due.events, CASE -- a null sets no bound
               WHEN queue.is_delayed AND queue.turn > now THEN 0
               WHEN {is_ordered_lane}(progress, queue.lane) THEN (leased.events = 0)::integer
               WHEN queue.lane >= 0 AND max_per_key > 0 THEN greatest(max_per_key - leased.events, 0) END), -- a negative lane has no key
           not_due.events,
           later.events = max_events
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
        SELECT count(*) AS events, max(event.due) AS last_due
        FROM (
            SELECT queued.due FROM {queued} queued -- for the conditions, see delayed_in_lane
            WHERE due.events = max_events AND queue.first_due IS NOT NULL
              AND queued.lane = queue.lane AND queued.due >= 0 AND queued.due > now AND queued.group_id + 0 = progress.group_id
            ORDER BY queued.due DESC LIMIT max_events
        ) event
    ) later
    CROSS JOIN LATERAL (
        SELECT CASE WHEN due.events < max_events THEN queue.event_count - due.events
                    WHEN later.events < max_events THEN later.events
                    ELSE least(queue.event_count - due.events, greatest(later.events,
                        queue.event_count::float * (progress.failed_count + progress.put_off_count) / progress.queued_count
                        * (later.last_due - now) / (later.last_due - least(queue.first_due, now))))::bigint END AS events
    ) not_due
    CROSS JOIN LATERAL (
        SELECT count(*) AS events FROM {leases_in_lane}(progress, queue.lane) WHERE queue.turn <= now OR NOT queue.is_delayed
    ) leased
$$;
