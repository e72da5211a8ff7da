-- leases_in returns a group's leases in one partition, valid or expired: first the unrenewed leases and then the
-- renewed ones, each ordered by expiry. A caller's condition on expires ends both scans. original_expiry is the expiry
-- before any renewal. The leases view repeats this search.
-- Locks: none.
CREATE OR REPLACE FUNCTION {leases_in}(progress {cursors})
RETURNS TABLE (
    sequence bigint, claim bigint, original_expiry bigint, expires bigint, is_alone boolean, attempts integer, strikes integer, is_given_up boolean,
    consumer text, reason text)
LANGUAGE sql STABLE AS $$
    (SELECT lease.sequence, lease.claim, lease.expires, lease.expires, lease.is_alone,
            lease.attempts, lease.strikes, lease.is_given_up, lease.consumer, lease.reason
     FROM {in_flight} lease
     WHERE lease.group_id = progress.group_id AND lease.partition = progress.partition
       AND lease.expires >= 0 AND lease.expires >= progress.expiry_floor -- ">= 0" selects the partial index
       AND (SELECT true FROM {find_renewal}(progress, lease.sequence, lease.claim)) IS NULL
     ORDER BY lease.expires)
    UNION ALL
    SELECT lease.sequence, lease.claim, lease.expires, renewal.expires, lease.is_alone AND renewal.is_alone,
           lease.attempts, lease.strikes, lease.is_given_up, lease.consumer, lease.reason
    FROM {renewals_in}(progress) renewal
    JOIN LATERAL {find_lease}(progress.group_id, progress.partition, renewal.sequence) lease ON lease.claim = renewal.claim
$$;
