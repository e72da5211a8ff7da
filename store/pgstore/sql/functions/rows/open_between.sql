-- open_between returns the leased and queued sequences from low to high, in no particular order. A trim or seek would
-- lose any event that it misses. "+ 0" keeps the lease search on the index that leases_in uses.
-- Locks: none.
CREATE OR REPLACE FUNCTION {open_between}(progress {cursors}, low bigint, high bigint) RETURNS TABLE (sequence bigint) LANGUAGE sql STABLE AS $$
    SELECT lease.sequence FROM {leases_in}(progress) lease WHERE lease.sequence + 0 BETWEEN low AND high
    UNION ALL
    SELECT queued.sequence FROM {queued} queued
    WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition
      AND queued.sequence BETWEEN greatest(low, progress.first_queued) AND high AND progress.queued_count > 0
$$;
