-- Consumers decide which attempt is an event's last. The files in sql/functions say what the functions do.

-- A job's policy used to raise its group's limit, and the stream recorded both values. A group that still has the raised
-- limit gets its own back. Equal values stand for an interrupted change, after which the group may have any raised limit.
UPDATE {groups} g SET config = g.config || jsonb_build_object('max_attempts', queue -> 'raised_from')
FROM {streams} s, jsonb_array_elements(s.config -> 'job_tables') queue
WHERE g.stream_id = s.id AND g.name = queue ->> 'group' AND queue -> 'raised_from' IS NOT NULL
  AND queue -> 'raised_to' IN (g.config -> 'max_attempts', queue -> 'raised_from')
  AND g.config -> 'strict_order' IS DISTINCT FROM 'true';

CREATE OR REPLACE FUNCTION {choose_open}(
    progress {cursors}, expired {queued}[], request {fetch_request}, wanted integer, with_delayed boolean,
    OUT leased {queued}[], OUT hidden {queued}[], OUT dead {queued}[], OUT gone {queued}[])
LANGUAGE plpgsql STABLE AS $$
DECLARE
    suspect_strikes CONSTANT integer := 2; -- the index queued_suspects and next_suspects have the same number
    dead_strikes    CONSTANT integer := 10;
    due_by          CONSTANT bigint := {due_by}(request);
    delayed_events  CONSTANT bigint := progress.failed_count + progress.put_off_count;
    -- No key has to wait, and a scan by sequence passes over only few events that are not due.
    is_simple_scan  boolean := NOT {keys_can_block}(progress, request) AND NOT {has_rate_limits}(request) AND delayed_events <= {few_events}();
    expired_set     int8multirange := '{}';
    candidates      {queued}[];
    candidate       record;
    event           {queued};
    chain           bigint; -- null if the event waits for no other
    blocked_chains  bigint[] := '{}';
    follows_lease   boolean;
BEGIN
    IF expired IS NOT NULL THEN
        SELECT range_agg(int8range(listed.sequence, listed.sequence, '[]')) INTO expired_set FROM unnest(expired) listed;
    END IF;
    -- While the first event waits, each scan would begin there, and read the dead rows of all that were queued since.
    IF is_simple_scan AND delayed_events > 0 AND NOT request.is_open_first THEN
        SELECT head.due <= request.now INTO is_simple_scan FROM {queued} head
        WHERE head.group_id = progress.group_id AND head.partition = progress.partition AND head.sequence = progress.first_queued;
    END IF;
    IF request.ordering = 'partition' OR (is_simple_scan AND NOT request.for_suspect) THEN
        -- It asks for spare candidates, because some may not be leased.
        candidates := ARRAY(SELECT listed FROM {next_by_sequence}(progress, request, expired, wanted + {few_events}()) listed);
    ELSIF request.for_suspect THEN
        candidates := ARRAY(SELECT listed FROM {next_suspects}(progress, request, expired, expired_set, due_by) listed);
    ELSE
        candidates := {next_by_lane}(progress, request, expired, expired_set, wanted, with_delayed);
    END IF;
    IF cardinality(candidates) = 0 THEN
        RETURN;
    END IF;
    FOR candidate IN
        SELECT listed AS event, coalesce(
            (SELECT true FROM {events} log -- BETWEEN with ORDER BY forces the primary key. An erased event has a null payload
             WHERE log.stream_id = request.stream_id AND log.partition = progress.partition AND log.sequence BETWEEN listed.sequence AND listed.sequence
               AND log.payload IS NOT NULL
             ORDER BY log.sequence LIMIT 1),
            (SELECT true FROM {kept} kept WHERE kept.stream_id = request.stream_id AND kept.partition = progress.partition AND kept.sequence = listed.sequence),
            false) AS is_stored
        FROM unnest(candidates) listed
    LOOP
        event := candidate.event;
        chain := CASE WHEN request.ordering = 'partition' THEN progress.partition WHEN {is_ordered_lane}(progress, event.lane) THEN event.lane END;
        CONTINUE WHEN chain = ANY (blocked_chains);
        CASE
        WHEN event.due > due_by THEN
            blocked_chains := blocked_chains || chain;
        WHEN event.is_given_up OR event.strikes >= dead_strikes THEN
            event.reason := CASE WHEN event.is_given_up THEN 'given up by hand' ELSE 'its process ended each time it was handled' END;
            dead := dead || event;
        WHEN NOT candidate.is_stored THEN
            gone := gone || event;
        WHEN event.strikes >= suspect_strikes AND NOT request.for_suspect THEN
            follows_lease := chain IS NOT NULL AND EXISTS (
                SELECT FROM (
                    SELECT earlier.lane FROM unnest(leased) earlier
                    UNION ALL -- with those of earlier rounds
                    SELECT lease.lane FROM {in_flight} lease
                    WHERE lease.claim = request.claim AND lease.run_end >= 0 AND lease.partition + 0 = progress.partition
                ) own WHERE request.ordering = 'partition' OR own.lane = event.lane);
            IF NOT follows_lease THEN
                event.due := request.now + {suspect_delay}();
                hidden := hidden || event;
            END IF;
            blocked_chains := blocked_chains || chain;
        WHEN (event.strikes < suspect_strikes AND request.for_suspect) OR coalesce(dead, gone, hidden) IS NOT NULL THEN
            blocked_chains := blocked_chains || chain;
        ELSE
            leased := leased || event;
            EXIT WHEN cardinality(leased) = wanted;
            -- The circuit breaker has deferred the event, and has seen no recovery. It will probably fail again, so later ones would be leased in vain.
            IF event.is_held AND NOT event.is_woken AND progress.has_key_order THEN
                blocked_chains := blocked_chains || chain;
            END IF;
        END CASE;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION {return_events}(
    progress {cursors}, now bigint, ended {in_flight}[],
    sequences bigint[], claims bigint[], outcomes text[], delays bigint[], reasons text[], held_flags boolean[])
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    largest_count CONSTANT integer := 2147483646; -- so that attempts + 1 cannot overflow
    to_queue      {queued}[];
    dead          {queued}[];
BEGIN
    SELECT array_agg(returned.event) FILTER (WHERE NOT returned.is_dead), array_agg(returned.event) FILTER (WHERE returned.is_dead) INTO to_queue, dead
    FROM (
        SELECT lease.is_given_up OR settlement.outcome = 'reject' AS is_dead,
               {queued_row}(
                   progress, lease.sequence, lease.lane,
                   due => CASE WHEN settlement.delay > 0 THEN now + settlement.delay ELSE 0 END, -- 0 is at once
                   attempts => least(lease.attempts + attempt.has_failed::integer, largest_count),
                   strikes => CASE WHEN settlement.outcome = 'release' THEN lease.strikes ELSE 0 END,
                   is_held => settlement.is_held AND settlement.delay > 0,
                   reason => CASE WHEN lease.is_given_up THEN 'given up by hand'
                                  WHEN settlement.outcome = 'release' THEN lease.reason
                                  ELSE settlement.reason END) AS event
        FROM unnest(sequences, claims, outcomes, delays, reasons, held_flags) AS settlement(sequence, claim, outcome, delay, reason, is_held)
        JOIN unnest(ended) lease ON lease.sequence = settlement.sequence AND lease.claim = settlement.claim
        CROSS JOIN LATERAL (SELECT lease.is_given_up OR settlement.outcome IN ('retry', 'reject') AS has_failed) attempt
        WHERE settlement.outcome <> 'acknowledge'
    ) returned;
    PERFORM {add_dead_letters}(now, dead);
    IF to_queue IS NOT NULL THEN
        PERFORM {save_cursor}({change_queued}(progress, now, removed => NULL, added => to_queue));
    END IF;
END $$;
