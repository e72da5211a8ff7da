-- cursors_with_work returns the partitions in which a fetch may find something: events that are due by until, or leases
-- that may have expired. Each row has the group's cursor row and the end of the log. The given order is preserved, so
-- that no partition is always served last.
--
-- With order per partition, a lease blocks all other events, so they don't count while the partition has a lease.
--
-- Locks: none, so a fetch must check again after locking the cursor.
CREATE OR REPLACE FUNCTION {cursors_with_work}(of_stream bigint, of_group bigint, ordering text, partitions integer[], now bigint, until bigint)
RETURNS TABLE (progress {cursors}, last_sequence bigint) LANGUAGE sql STABLE AS $$
    SELECT progress, log.last_sequence
    FROM unnest(partitions) AS number
    CROSS JOIN LATERAL {find_cursor}(of_group, number) progress
    CROSS JOIN LATERAL {find_partition}(of_stream, number) log
    WHERE {needs_sweep}(progress, now)
       OR ({has_events}(progress, log.last_sequence, ordering, until) AND NOT (ordering = 'partition' AND {has_leases}(progress)))
$$;
