-- next_by_sequence lists up to max_events queued or expired events for choose_open, in sequence order. It serves groups
-- ordered by partition, and groups with no per-key rules as long as few of their events are delayed. Groups ordered by
-- partition also get events that aren't due yet, because those block the later ones.
-- Locks: the caller has locked the cursor.
CREATE OR REPLACE FUNCTION {next_by_sequence}(progress {cursors}, request {fetch_request}, expired {queued}[], max_events integer)
RETURNS SETOF {queued} LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT * FROM (
        (SELECT * FROM {queued} queued
         WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition
           AND queued.sequence >= progress.first_queued                          -- the scan passes over deleted rows
           AND (request.ordering = 'partition' OR queued.due + 0 <= request.now) -- "+ 0" rules out the index on due times
         ORDER BY queued.sequence LIMIT max_events)
        UNION ALL
        SELECT * FROM unnest(expired)
    ) candidate
    ORDER BY candidate.sequence LIMIT max_events;
END $$;
