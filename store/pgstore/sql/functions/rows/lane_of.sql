-- lane_of returns a key's lane, the 63-bit hash under which its events are queued and its leases are counted. Two keys
-- with the same hash would merely wait for each other. Events without a key never wait, and share one negative lane.
--
-- The hash includes the group and the partition (of which there are at most 1,024), so an index on the lane needs no
-- other column. Lanes are stored in in_flight, renewals, queued and queues, so changing the formula means converting
-- those rows.
CREATE OR REPLACE FUNCTION {lane_of}(of_group bigint, in_partition integer, key text) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN key <> '' THEN hashtextextended(key COLLATE "C", of_group * 1024 + in_partition) & 9223372036854775807 -- clears the sign
                ELSE -1 - (of_group * 1024 + in_partition) END
$$;
