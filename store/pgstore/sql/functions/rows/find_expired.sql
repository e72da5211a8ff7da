-- find_expired locks the expired leases that a fetch may take over, and returns their events, or null. Until the fetch
-- ends such a lease, its consumer can still renew or settle it. A lease that is not in the result counts as valid.
--
-- If few have expired, it returns all. So it does with the ordering "partition", which leases one batch at a time.
-- Otherwise it returns the first wanted ones, and sets has_more. With order per key, it adds the other expired leases
-- of their keys, which would block them.
--
-- No index finds the suspects among many expired leases. So a fetch for a suspect queues them all, once.
--
-- Locks: the caller has locked the cursor, and saves it.
CREATE OR REPLACE FUNCTION {find_expired}(
    INOUT progress {cursors}, request {fetch_request}, wanted integer, OUT events {queued}[], OUT has_more boolean)
LANGUAGE plpgsql AS $$
DECLARE
    are_many CONSTANT boolean := request.ordering <> 'partition' AND EXISTS (
        SELECT FROM {leases_in}(progress) lease WHERE lease.expires <= request.now OFFSET greatest(wanted, {few_events}()));
    queues_suspects CONSTANT boolean := are_many AND request.for_suspect;
BEGIN
    events := ARRAY(
        SELECT event FROM {leases_in}(progress) lease CROSS JOIN LATERAL {lock_expired}(progress, lease.sequence, request.now) event
        WHERE lease.expires <= request.now AND (NOT queues_suspects OR lease.strikes > 0 OR lease.is_alone)
        LIMIT CASE WHEN are_many AND NOT queues_suspects THEN wanted END);
    IF are_many AND progress.has_key_order THEN
        events := events || ARRAY(
            SELECT event FROM (SELECT listed.lane FROM unnest(events) listed GROUP BY listed.lane) keys
            CROSS JOIN LATERAL {leases_in_lane}(progress, keys.lane) lease
            CROSS JOIN LATERAL {lock_expired}(progress, lease.sequence, request.now) event
            WHERE lease.sequence NOT IN (SELECT listed.sequence FROM unnest(events) listed));
    END IF;
    IF queues_suspects THEN
        progress := {end_leases}(progress, request.now, ended => events, to_queue => events);
        events := NULL;
    END IF;
    events := nullif(events, '{}');
    has_more := are_many AND events IS NOT NULL;
END $$;
