-- add_expired_lanes adds to lanes, the keys that next_by_lane will serve, up to max_lanes that have events whose lease
-- has expired. These events are not in the table queued, so due_lanes does not find them.
--
-- Such a lane gets the earliest turn, so it is served before the others. A lane that its valid leases block is left out. Each lane is in the result once,
-- or a fetch would lease its events twice.
--
-- Locks: the caller has locked the cursor.
CREATE OR REPLACE FUNCTION {add_expired_lanes}(
    lanes {due_lane}[], progress {cursors}, request {fetch_request}, expired {queued}[], expired_sequences int8multirange, max_lanes integer)
RETURNS {due_lane}[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    earliest_turn CONSTANT bigint := 0;
BEGIN
    RETURN ARRAY(
        SELECT ROW(listed.lane, min(listed.first_queued), min(listed.turn), min(listed.room))::{due_lane}
        FROM (
            SELECT * FROM unnest(lanes)
            UNION ALL
            (SELECT oldest.lane, (SELECT queue.first_sequence FROM {find_queue}(progress, oldest.lane) queue), earliest_turn, allowed.room
             FROM (SELECT event.lane FROM unnest(expired) event GROUP BY event.lane ORDER BY min(event.sequence)) oldest
             CROSS JOIN LATERAL {lane_room}(progress, request, oldest.lane, expired_sequences) allowed
             WHERE allowed.room > 0 LIMIT max_lanes)
        ) listed
        GROUP BY listed.lane);
END $$;
