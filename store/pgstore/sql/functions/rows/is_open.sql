-- is_open reports whether the group has reached an event and not finished it: the event is leased or queued. It must stay one statement, so that it cannot
-- miss an event that moves from one table to the other. Settlements check their order with it, and after a wrong
-- "false" a trim removes a kept event that is still needed.
-- Locks: none.
CREATE OR REPLACE FUNCTION {is_open}(of_group bigint, in_partition integer, with_sequence bigint) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM {in_flight} lease WHERE lease.sequence = with_sequence AND lease.group_id = of_group AND lease.partition = in_partition)
        OR EXISTS (SELECT FROM {queued} queued WHERE queued.group_id = of_group AND queued.partition = in_partition AND queued.sequence = with_sequence);
END $$;
