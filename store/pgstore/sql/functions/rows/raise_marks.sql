-- raise_marks advances the low-water marks that would otherwise fall behind while a group is busy. It only saves later
-- searches from reading dead rows, so not every fetch has to call it.
--
-- A queue that is waiting for a slow handler would hold the first turn for as long as the handler runs, so blocked
-- queues at the front move to the back of the line. That is fair, because their keys are being served. A fetch with
-- max_events 0 only queues new events, and moves no queues because all of them would look blocked.
--
-- Locks: the caller has locked the cursor, and saves it.
CREATE OR REPLACE FUNCTION {raise_marks}(INOUT progress {cursors}, request {fetch_request}) LANGUAGE plpgsql AS $$
DECLARE
    max_queues CONSTANT integer := 16; -- of each kind
    changes    {queue_change}[];
BEGIN
    progress.expiry_floor := {find_expiry_floor}(progress);
    IF request.max_events = 0 OR NOT {keys_can_block}(progress, request) OR NOT {has_due_queue}(progress, request.now) THEN
        RETURN;
    END IF;
    changes := ARRAY(
        SELECT {turn_change}(queue.lane, waits_since => request.now)
        FROM (VALUES (false, progress.first_ready_turn), (true, progress.first_delayed_turn)) AS kind(is_delayed, first_turn)
        CROSS JOIN LATERAL (SELECT * FROM {queues_by_turn}(progress, kind.is_delayed, kind.first_turn, request.now - 1) LIMIT max_queues) queue
        CROSS JOIN LATERAL {lane_room}(progress, request, queue.lane, expired_sequences => '{}') allowed
        WHERE allowed.room <= 0);
    IF cardinality(changes) > 0 THEN
        progress := {update_queues}(progress, request.now, changes);
    END IF;
END $$;
