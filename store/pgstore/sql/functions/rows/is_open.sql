-- is_open reports whether an event is leased or queued. It must remain a single statement, so that it can't miss an
-- event that is moving between the two tables. Settlements use it to check their order, and a false negative would also
-- let a trim remove a retained copy that is still needed.
-- Locks: none.
CREATE OR REPLACE FUNCTION {is_open}(of_group bigint, in_partition integer, with_sequence bigint) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM {in_flight} lease WHERE lease.sequence = with_sequence AND lease.group_id = of_group AND lease.partition = in_partition)
        OR EXISTS (SELECT FROM {queued} queued WHERE queued.group_id = of_group AND queued.partition = in_partition AND queued.sequence = with_sequence);
END $$;
