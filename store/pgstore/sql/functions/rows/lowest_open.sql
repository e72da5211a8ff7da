-- lowest_open returns the lowest open sequence in a partition, or null. progress must be locked or read in the same
-- statement. Otherwise an event that is moving between queued and in_flight could be missed, and the stand-in ledger
-- would show it as finished. count_open computes the same value separately.
-- Locks: none.
CREATE OR REPLACE FUNCTION {lowest_open}(progress {cursors}) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN least(progress.first_queued, (SELECT min(lease.sequence) FROM {leases_in}(progress) lease));
END $$;
