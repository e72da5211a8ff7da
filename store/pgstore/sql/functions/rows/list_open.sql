-- list_open returns up to max_events of a group's open events in one partition, in order, starting after the sequence
-- after. until is the expiry of a leased event's lease, or the due time of a queued event.
--
-- openEvent in Go reads the columns by position. "+ 0" keeps the lease search on the index that leases_in uses.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {list_open}(of_group bigint, in_partition integer, after bigint, max_events bigint)
RETURNS TABLE (sequence bigint, attempts integer, reason text, consumer text, until bigint, is_given_up boolean)
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY
    SELECT event.* FROM {find_cursor}(of_group, in_partition) progress CROSS JOIN LATERAL (
        SELECT lease.sequence, lease.attempts, lease.reason, lease.consumer, lease.expires, lease.is_given_up
        FROM {leases_in}(progress) lease WHERE lease.sequence + 0 > after
        UNION ALL
        (SELECT queued.sequence, queued.attempts, queued.reason, '', queued.due, queued.is_given_up
         FROM {queued} queued
         WHERE queued.group_id = of_group AND queued.partition = in_partition
           AND queued.sequence >= greatest(after + 1, progress.first_queued) AND progress.queued_count > 0
         ORDER BY queued.sequence LIMIT max_events)
    ) event
    ORDER BY event.sequence LIMIT max_events;
END $$;

CALL {set_search_path}($n${list_open}$n$);
