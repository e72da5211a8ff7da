-- lowest_open returns the lowest sequence in a partition that the group has reached and not finished, or null. The row
-- in progress must be locked, or come from the same statement, or an event that moves between its queue and a lease
-- could be missed. The stand-in would then show it as finished. count_open computes the same on its own.
-- Locks: none.
CREATE OR REPLACE FUNCTION {lowest_open}(progress {cursors}) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN least(progress.first_queued, (SELECT min(lease.sequence) FROM {leases_in}(progress) lease));
END $$;
