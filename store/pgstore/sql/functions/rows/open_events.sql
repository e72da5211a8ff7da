-- open_events returns up to max_events of a group's open events in one partition, in order, starting after the sequence
-- after. For a leased event, until is the lease's expiry. For a queued event it is the due time, and claim is null.
-- is_held is false once the event has been woken or leased. A switch to ledgers copies these rows, and loses anything
-- that they omit.
--
-- openEvent in Go reads the columns by position. "+ 0" keeps the lease search on the index that leases_in uses.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {open_events}(of_group bigint, in_partition integer, after bigint, max_events bigint)
RETURNS TABLE (
    sequence bigint, attempts integer, reason text, consumer text, claim bigint, until bigint, is_given_up boolean, strikes integer, is_held boolean)
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY
    SELECT event.* FROM {find_cursor}(of_group, in_partition) progress CROSS JOIN LATERAL (
        SELECT lease.sequence, lease.attempts, lease.reason, lease.consumer, lease.claim, lease.expires, lease.is_given_up, lease.strikes, false
        FROM {leases_in}(progress) lease WHERE lease.sequence + 0 > after
        UNION ALL
        (SELECT queued.sequence, queued.attempts, queued.reason, '', NULL, queued.due, queued.is_given_up, queued.strikes,
                queued.is_held AND NOT queued.is_woken
         FROM {queued} queued
         WHERE queued.group_id = of_group AND queued.partition = in_partition
           AND queued.sequence >= greatest(after + 1, progress.first_queued) AND progress.queued_count > 0
         ORDER BY queued.sequence LIMIT max_events)
    ) event
    ORDER BY event.sequence LIMIT max_events;
END $$;

CALL {set_search_path}($n${open_events}$n$);
