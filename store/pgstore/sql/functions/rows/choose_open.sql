-- choose_open decides what a fetch does with queued events and with events whose lease has expired. It changes nothing;
-- lease_open carries out the result. Each due event goes into the first list that applies:
--
--     dead     an operator has given it up, or it has too many strikes
--     gone     neither the log nor the kept table has it any more
--     hidden   it is a suspect and the fetch didn't ask for one, so it stays queued for suspect_delay
--     leased   any other event, up to wanted; but a fetch that asks for a suspect leases only suspects
--
-- An event gets strikes when its lease expires. A suspect has enough strikes to be a possible poison message; see
-- store.FetchReport.
--
-- A chain is a set of events that must be delivered in order: a partition or one key. Once an event stays queued, no
-- later event in its chain may be leased, so all three sources of candidates must list each chain in ascending order. A
-- suspect is hidden only if it is first in its chain, because the consumer couldn't fetch a later one and would forget
-- about it.
--
-- After a dead, gone or hidden event, no further candidates are leased. That event may have kept an earlier one off the
-- list, so lease_open asks again.
--
-- If with_delayed is false, keys whose next event had a due time may be left out. When is_simple_scan is true, one scan
-- by sequence replaces a lookup per lane (BenchmarkTuning/retries).
--
-- "given up by hand" must match ledger.ReasonGivenUp and its other copies in SQL, Lua and Go.
--
-- Locks: the caller has locked the cursor.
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
