-- open_between returns the sequences from low to high that a group has reached and not finished, in any order: the
-- leased and the queued events. A trim or a seek loses an event that it misses. "+ 0" keeps the leases on the index
-- that leases_in chooses. Locks: none.
CREATE OR REPLACE FUNCTION {open_between}(progress {cursors}, low bigint, high bigint) RETURNS TABLE (sequence bigint) LANGUAGE sql STABLE AS $$
    SELECT lease.sequence FROM {leases_in}(progress) lease WHERE lease.sequence + 0 BETWEEN low AND high
    UNION ALL
    SELECT queued.sequence FROM {queued} queued
    WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition
      AND queued.sequence BETWEEN greatest(low, progress.first_queued) AND high AND progress.queued_count > 0
$$;
