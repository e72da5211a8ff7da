-- find_expiry_floor returns the highest safe value for expiry_floor: the earliest expiry among the leases that searches
-- can't find through renewals. It is null if there are no leases, or if all have been renewed. Renewals written before
-- migration 28 have no lane, and don't count.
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
