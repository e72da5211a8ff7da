-- select_for_repair returns up to page_size sequences, in ascending order, for one step of repair_events. Which events
-- in the ranges it selects depends on the store.RepairAction:
--
--     replay            all events that the group has reached
--     redrive, discard  dead letters
--     any other         queued events
--
-- Only "wake" can have keys. It then searches just those keys' lanes, from the start of the first range, so the result
-- may include sequences outside the ranges, which the caller drops.
--
-- Replay and redrive queue their events, and only an event that the group has reached may be queued. Both therefore
-- stop at the cursor, or at the end of the log if that is lower.
--
-- Locks: the caller has locked the cursor.
CREATE OR REPLACE FUNCTION {select_for_repair}(of_stream bigint, progress {cursors}, action text, ranges int8multirange, keys text[], page_size integer)
RETURNS bigint[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    last_reached bigint;
BEGIN
    IF action IN ('replay', 'redrive') THEN
        last_reached := least(progress.cursor, (SELECT log.last_sequence FROM {find_partition}(of_stream, progress.partition) log));
        ranges := ranges * int8multirange(int8range(1, last_reached + 1));
    END IF;
    CASE
    WHEN action = 'replay' THEN
        RETURN ARRAY(
            SELECT sequence FROM unnest(ranges) span, generate_series(lower(span), least(upper(span) - 1, lower(span) + page_size)) sequence LIMIT page_size);
    WHEN action IN ('redrive', 'discard') THEN
        RETURN ARRAY(
            SELECT in_span.sequence FROM unnest(ranges) span CROSS JOIN LATERAL (
                SELECT dead.sequence FROM {rejected} dead
                WHERE dead.group_id = progress.group_id AND dead.partition = progress.partition AND dead.sequence >= lower(span) AND dead.sequence < upper(span)
                ORDER BY dead.sequence LIMIT page_size
            ) in_span LIMIT page_size);
    WHEN keys IS NOT NULL THEN
        RETURN ARRAY(
            SELECT queued.sequence FROM (SELECT DISTINCT {lane_of}(progress.group_id, progress.partition, key) AS lane FROM unnest(keys) key) wanted
            CROSS JOIN LATERAL (SELECT * FROM {events_in_lane}(progress, wanted.lane, lower(ranges)) LIMIT page_size) queued
            ORDER BY queued.sequence LIMIT page_size);
    ELSE
        RETURN ARRAY(
            SELECT in_span.sequence FROM unnest(ranges) span CROSS JOIN LATERAL (
                SELECT queued.sequence FROM {queued} queued
                WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition
                  AND queued.sequence >= lower(span) AND queued.sequence < upper(span)
                ORDER BY queued.sequence LIMIT page_size
            ) in_span LIMIT page_size);
    END CASE;
END $$;
