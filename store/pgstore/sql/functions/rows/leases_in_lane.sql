-- leases_in_lane returns a key's leases, valid or expired. Leases below expiry_floor are found through their renewals.
-- "lane >= 0" selects the partial indexes, and "+ 0" keeps the planner off the others. For speed, find_blocked and
-- lease_live have copies of both searches.
-- Locks: none.
CREATE OR REPLACE FUNCTION {leases_in_lane}(progress {cursors}, in_lane bigint)
RETURNS TABLE (sequence bigint, claim bigint, is_held boolean, is_woken boolean) LANGUAGE sql STABLE AS $$
    SELECT lease.sequence, lease.claim, lease.is_held, lease.is_woken FROM {in_flight} lease
    WHERE lease.lane = in_lane AND lease.lane >= 0 AND lease.expires >= progress.expiry_floor AND lease.group_id + 0 = progress.group_id
    UNION ALL
    SELECT lease.sequence, lease.claim, lease.is_held, lease.is_woken FROM {renewals} renewal
    JOIN LATERAL {find_lease}(progress.group_id, progress.partition, renewal.sequence) lease ON lease.claim = renewal.claim
    WHERE renewal.lane = in_lane AND renewal.lane >= 0 AND renewal.expires >= progress.sweep_at
      AND (lease.expires >= progress.expiry_floor) IS NOT TRUE
$$;
