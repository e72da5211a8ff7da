-- next_by_lane lists waiting events key by key, in the order in which a fetch should lease them. It changes nothing;
-- choose_open decides about each event.
--
-- A lane's waiting events are its rows in queued, plus its events in expired. A lane is ordered if the group has order
-- per key and the events have a key. If with_delayed is false, due_lanes leaves out lanes whose next event had a due
-- time.
--
-- Normally it lists all events that may be leased, by sequence. With rate limits or more than 64 queued events
-- (is_round_robin), the lanes take turns instead, so that one key can't starve the others: first one event from each
-- lane, then a second from each, and so on. If 30 events are wanted, a lane with 5,000 and a lane with 50 get 15 each.
--
-- In that mode, an unordered lane also alternates between events whose due time has come and events without one, so
-- that a retry doesn't wait for its key's backlog and endless retries don't starve the backlog. The random claim
-- decides which kind goes first.
--
-- You can change how lanes share a fetch, as long as these rules hold:
--
--   - An ordered lane is listed from its lowest sequence without gaps, even if an event isn't due, so that choose_open
--     sees what blocks the later events.
--   - No lane lists more events than its room, which is what the per-key limits still allow.
--   - Without round-robin, no event that may be leased is left out. leaves_queued relies on that.
--   - No more rows of each kind are read than the lane may list, so that long queues cost nothing
--     (TestWaitingEventsCostOthersNoRows).
--
-- Locks: the caller has locked the cursor.
CREATE OR REPLACE FUNCTION {next_by_lane}(
    progress {cursors}, request {fetch_request}, expired {queued}[], expired_sequences int8multirange, wanted integer, with_delayed boolean)
RETURNS {queued}[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    takes_turns CONSTANT boolean := {is_round_robin}(progress.queued_count, request);
    -- Without round-robin, at most few_events are queued, so this covers all of them.
    max_listed  CONSTANT integer := CASE WHEN takes_turns THEN wanted ELSE greatest(wanted, {few_events}()) END;
    lanes       {due_lane}[] := {due_lanes}(progress, request, expired_sequences, with_delayed, max_lanes => max_listed);
    coin_flip   CONSTANT boolean := request.claim & 2 = 0; -- lease_in_partition uses the lowest bit
    per_lane    integer;
BEGIN
    IF expired IS NOT NULL THEN
        lanes := {add_expired_lanes}(lanes, progress, request, expired, expired_sequences, max_lanes => max_listed);
    END IF;
    IF cardinality(lanes) = 0 THEN
        RETURN '{}';
    END IF;
    per_lane := CASE WHEN takes_turns THEN (wanted - 1) / cardinality(lanes) + 1 ELSE max_listed END; -- the division rounds up
    RETURN ARRAY(
        SELECT candidate.event
        FROM unnest(lanes) AS due_lane(lane, first_queued, turn, room) -- turn is the time since which the lane has waited to be served
        CROSS JOIN LATERAL (SELECT {is_ordered_lane}(progress, due_lane.lane) AS is_ordered, greatest(least(per_lane, due_lane.room), 0) AS max_events) lane
        LEFT JOIN LATERAL (SELECT * FROM {find_queue}(progress, due_lane.lane) WHERE NOT lane.is_ordered LIMIT 1) unordered ON true
        CROSS JOIN LATERAL (
            SELECT waiting.event, (waiting.event).sequence,
                   row_number() OVER (ORDER BY CASE WHEN takes_turns AND NOT lane.is_ordered THEN waiting.place END, (waiting.event).sequence) AS place_in_lane
            FROM (
                SELECT front.event, 2 * row_number() OVER (ROWS UNBOUNDED PRECEDING) AS place
                FROM (
                    SELECT event FROM {events_in_lane}(progress, due_lane.lane, due_lane.first_queued) event WHERE lane.is_ordered
                    UNION ALL
                    SELECT event FROM {undelayed_in_lane}(progress, due_lane.lane, unordered.first_undelayed) event
                    LIMIT lane.max_events
                ) front
                UNION ALL
                SELECT retry.event, 2 * row_number() OVER (ROWS UNBOUNDED PRECEDING) + CASE WHEN coin_flip THEN 1 ELSE -1 END
                FROM (
                    SELECT event FROM {delayed_in_lane}(progress, due_lane.lane, unordered.first_due) event
                    WHERE event.due <= request.now LIMIT lane.max_events
                ) retry
                UNION ALL
                SELECT lapsed, 0 FROM unnest(expired) lapsed WHERE lapsed.lane = due_lane.lane
            ) waiting
        ) candidate
        WHERE candidate.place_in_lane <= lane.max_events
        ORDER BY CASE WHEN takes_turns THEN candidate.place_in_lane END, CASE WHEN takes_turns THEN due_lane.turn END, candidate.sequence);
END $$;
