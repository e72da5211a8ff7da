-- lane_of returns the lane of a key: the number under which its events queue and count their leases. It is a hash of 63 bits; two keys with the same lane
-- would only wait for each other. Events without a key wait for nobody, and share one negative lane.
--
-- The lane differs between groups and partitions (of which there are at most 1,024), so an index by lane needs no other column. Lanes are stored in
-- in_flight, renewals, queued and queues, so a change of the formula must convert these rows.
CREATE OR REPLACE FUNCTION {lane_of}(of_group bigint, in_partition integer, key text) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN key <> '' THEN hashtextextended(key COLLATE "C", of_group * 1024 + in_partition) & 9223372036854775807 -- clears the sign
                ELSE -1 - (of_group * 1024 + in_partition) END
$$;
