-- raise_marks raises the low-water marks that would otherwise stay behind while a group works. It only saves later
-- searches from reading dead rows, so a fetch need not call it each time.
--
-- A queue behind a long handler would keep the first turn for as long as that runs. So those of the first queues that
-- are blocked go to the end of the line. That is fair, because their keys are being served. A fetch with a max_events
-- of 0 only queues new events. All queues would look blocked to it, so it moves none.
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
