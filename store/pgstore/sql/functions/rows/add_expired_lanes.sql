-- add_expired_lanes extends lanes, the keys that next_by_lane will serve, with up to max_lanes keys that have expired
-- leases. due_lanes can't find those keys, because their events aren't in the queued table.
--
-- The added lanes get the earliest turn, so that they are served first. Lanes blocked by valid leases are left out.
-- Each lane must appear only once, or the fetch would lease its events twice.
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
