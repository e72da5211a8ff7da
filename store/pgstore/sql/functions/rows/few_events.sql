-- few_events is the number of queued events in a partition up to which a fetch simply takes them by sequence. Above it, the fetch shares its capacity
-- between keys (is_round_robin), and between failing events and the others (lease_in_partition), as rheo.Store.Fetch
-- promises. Other steps of a fetch use it as their bound for a small number, as of expired leases or skipped events.
CREATE OR REPLACE FUNCTION {few_events}() RETURNS integer LANGUAGE sql IMMUTABLE AS $$
    SELECT 64
$$;
