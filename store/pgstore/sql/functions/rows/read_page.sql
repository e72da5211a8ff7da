-- read_page reads up to max_events events that match a fetch's filter, from the next 10,000 after the cursor. A
-- condition on large payloads can take milliseconds per event, so the page also ends at the deadline, though never
-- within its first 16 sequences. It returns one row:
--
--     last_sequence  the end of the partition's log
--     read_after     where the read started: the cursor, or a later sequence if events have been trimmed
--     read_through   how far the cursor may move
--     sequences      the matching events, or null; ignore those beyond read_through
--     lanes          their lanes; null for an event that is erased or that the filter hasn't checked
--
-- It must remain a single statement, so that it sees the log and its bounds in one snapshot. That proves that every
-- other sequence up to read_through is filtered out or gone, so the cursor never skips an event by mistake. lease_live
-- reads the log separately, with its own copy of the type filter.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {read_page}(progress {cursors}, request {fetch_request}, max_events integer, deadline timestamptz)
RETURNS TABLE (last_sequence bigint, read_after bigint, read_through bigint, sequences bigint[], lanes bigint[])
LANGUAGE sql STABLE AS $$
    SELECT log.last_sequence, log.after,
           coalesce(page.first_unchecked - 1, page.sequences[max_events], greatest(log.after, high.through)), page.sequences, page.lanes
    FROM (
        SELECT bounds.last_sequence, greatest(progress.cursor, bounds.first_sequence - 1) AS after
        FROM {find_partition}(request.stream_id, progress.partition) bounds OFFSET 0
    ) log
    CROSS JOIN LATERAL (SELECT least(log.last_sequence, log.after + 10000) AS through) high
    CROSS JOIN LATERAL (
        SELECT array_agg(match.sequence) AS sequences,
               array_agg(CASE WHEN match.has_content AND match.is_selected THEN {lane_of}(progress.group_id, progress.partition, match.key) END) AS lanes,
               min(match.sequence) FILTER (WHERE match.is_selected IS NULL) AS first_unchecked
        FROM (
            SELECT * FROM (
                SELECT event.sequence, event.key, event.payload IS NOT NULL AS has_content,
                       CASE WHEN request.conditions IS NULL THEN true
                            WHEN event.sequence > log.after + 16 AND clock_timestamp() > deadline THEN NULL
                            ELSE {meets_filter}(request.conditions, event.id, event.key, event.type, event.partition, event.sequence,
                                                event.ts, event.metadata, event.payload) END AS is_selected
                FROM {events} event
                WHERE event.stream_id = request.stream_id AND event.partition = progress.partition
                  AND event.sequence > log.after AND event.sequence <= high.through
                  AND (request.types IS NULL OR event.type = ANY (request.types))
                ORDER BY event.sequence
            ) checked
            WHERE checked.is_selected IS NOT FALSE LIMIT max_events
        ) match
    ) page
$$;
