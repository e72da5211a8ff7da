-- find_expired locks the expired leases that a fetch may take over, and returns their events, or null. Until the fetch
-- ends such a lease, its consumer can still renew or settle it. Any lease that isn't in the result counts as valid.
--
-- It returns all expired leases if there are only a few, or if the group is ordered by partition and so leases one
-- batch at a time. Otherwise it returns the first wanted leases and sets has_more. With order per key, it adds those
-- keys' other expired leases, which would otherwise block them.
--
-- No index can find the suspects among many expired leases, so a fetch that asks for a suspect moves them all to
-- queued, once.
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
