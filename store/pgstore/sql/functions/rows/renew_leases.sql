-- renew_leases extends a group's leases in one partition until duration microseconds from now. The arrays have each
-- lease's sequence and claim, and whether its process has been handling nothing else.
--
-- It returns only the problems:
--
--     lost       the event has no lease with this claim
--     given up   an operator has asked to dead-letter the event; the lease is still extended while its handler runs
--     no cursor  the group has no cursor in this partition; this applies to the whole call
--
-- It writes to renewals and must not update in_flight, because a handler's REPEATABLE READ transaction would then fail
-- to delete that row. The commit doesn't wait for the disk, since a lease that ends early only causes a redelivery.
--
-- If a lease expires while its process is handling nothing else, the event probably caused the crash and gets extra
-- strikes as a likely poison message. Once a renewal has cleared is_alone, later renewals with the same claim must
-- therefore not set it again.
--
-- Locks: the cursor, so that no fetch takes the leases over in the meantime.
CREATE OR REPLACE FUNCTION {renew_leases}(
    of_group bigint, in_partition integer, test_time bigint, sequences bigint[], claims bigint[], alone_flags boolean[], duration bigint)
RETURNS TABLE (refused bigint, refused_claim bigint, problem text) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress   {cursors} := {lock_cursor}(of_group, in_partition, may_wait => true);
    new_expiry CONSTANT bigint := {store_time}(test_time) + duration; -- after the wait for the lock
BEGIN
    IF progress.group_id IS NULL THEN
        RETURN QUERY VALUES (0::bigint, 0::bigint, 'no cursor');
        RETURN;
    END IF;
    PERFORM set_config('synchronous_commit', 'off', true);
    RETURN QUERY
    WITH items AS MATERIALIZED (
        SELECT item.*, (lease.claim = item.claim) IS TRUE AS is_owned, lease.is_given_up, lease.lane
        FROM unnest(sequences, claims, alone_flags) AS item(sequence, claim, is_alone)
        LEFT JOIN LATERAL {find_lease}(of_group, in_partition, item.sequence) lease ON true
    ), renewed AS (
        INSERT INTO {renewals} AS earlier (group_id, partition, sequence, lane, claim, expires, is_alone)
        SELECT of_group, in_partition, item.sequence, item.lane, item.claim, new_expiry, item.is_alone FROM items item WHERE item.is_owned
        ON CONFLICT (group_id, partition, sequence) DO UPDATE
        SET lane = excluded.lane, claim = excluded.claim, expires = excluded.expires,
            is_alone = excluded.is_alone AND (earlier.is_alone OR earlier.claim <> excluded.claim)
    )
    SELECT item.sequence, item.claim, CASE WHEN item.is_owned THEN 'given up' ELSE 'lost' END FROM items item WHERE NOT item.is_owned OR item.is_given_up;
    -- Searches of renewals and of expired leases begin at sweep_at, and a renewal with a shorter duration can end a lease before that.
    IF new_expiry < progress.sweep_at THEN
        progress.sweep_at := new_expiry;
        PERFORM {save_cursor}(progress);
    END IF;
END $$;

CALL {set_search_path}($n${renew_leases}$n$);
