-- next_suspects lists the candidates for choose_open when a fetch asks for a suspect, an event with two strikes that
-- may be a poison message (see store.FetchReport). It returns the queued suspects that are due by due_by and the events
-- with expired leases, in sequence order, except those that must wait for their key.
--
-- "strikes >= 2" in WHERE and ORDER BY must match the index queued_suspects. "+ 0" keeps the planner off the index on
-- due times.
--
-- Locks: the caller has locked the cursor.
CREATE OR REPLACE FUNCTION {next_suspects}(
    progress {cursors}, request {fetch_request}, expired {queued}[], expired_sequences int8multirange, due_by bigint)
RETURNS SETOF {queued} LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT candidate.* FROM (
        (SELECT * FROM {queued} queued
         WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition AND queued.strikes >= 2 AND queued.due + 0 <= due_by
         ORDER BY queued.strikes >= 2, queued.sequence LIMIT 1000) -- so that the lock is short
        UNION ALL
        SELECT * FROM unnest(expired)
    ) candidate
    CROSS JOIN LATERAL {lane_room}(progress, request, candidate.lane, expired_sequences) allowed
    LEFT JOIN LATERAL {find_queue}(progress, candidate.lane) queue ON true
    WHERE allowed.room > 0
      AND ({is_ordered_lane}(progress, candidate.lane) AND queue.first_sequence < candidate.sequence) IS NOT TRUE -- no earlier event of its key waits
    ORDER BY candidate.sequence;
END $$;
