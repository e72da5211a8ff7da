-- find_expiry_floor returns the highest value that expiry_floor may have: the first expiry of a lease that searches
-- cannot find through renewals, or null. So it can be null although there are leases, if all were renewed. A renewal
-- that was written before migration 28 has no lane, and does not count.
-- Locks: the caller has locked the cursor.
CREATE OR REPLACE FUNCTION {find_expiry_floor}(progress {cursors}) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        SELECT lease.expires FROM {in_flight} lease
        WHERE lease.group_id = progress.group_id AND lease.partition = progress.partition
          AND lease.expires >= 0 AND lease.expires >= progress.expiry_floor -- ">= 0" selects the partial index
          AND (SELECT renewal.lane FROM {find_renewal}(progress, lease.sequence, lease.claim) renewal) IS NULL
        ORDER BY lease.expires LIMIT 1);
END $$;
