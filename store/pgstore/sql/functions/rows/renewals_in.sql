-- renewals_in returns a partition's renewals in order of expiry, including those whose lease has ended. No renewal
-- expires before sweep_at. ">= 0" and the ORDER BY select the partial index.
-- Locks: none.
CREATE OR REPLACE FUNCTION {renewals_in}(progress {cursors})
RETURNS TABLE (location tid, sequence bigint, claim bigint, expires bigint, is_alone boolean) LANGUAGE sql STABLE AS $$
    SELECT renewal.ctid, renewal.sequence, renewal.claim, renewal.expires, renewal.is_alone FROM {renewals} renewal
    WHERE renewal.group_id = progress.group_id AND renewal.partition = progress.partition
      AND renewal.expires >= 0 AND renewal.expires >= progress.sweep_at
    ORDER BY renewal.expires
$$;
