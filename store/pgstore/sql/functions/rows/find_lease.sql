-- find_lease reads an event's lease, valid or expired. PostgreSQL inlines the function, and LIMIT keeps it a primary
-- key lookup instead of a join that reads all leases.
-- Locks: none.
CREATE OR REPLACE FUNCTION {find_lease}(of_group bigint, in_partition integer, with_sequence bigint) RETURNS SETOF {in_flight}
LANGUAGE sql STABLE AS $$
    SELECT * FROM {in_flight} lease WHERE lease.sequence = with_sequence AND lease.group_id = of_group AND lease.partition = in_partition LIMIT 1
$$;
