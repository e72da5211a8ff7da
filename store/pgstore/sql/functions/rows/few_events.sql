-- few_events is the number of queued events per partition up to which a fetch simply takes them in sequence order.
-- Above it, the fetch shares its capacity between keys (is_round_robin), and between failing and other events
-- (lease_in_partition), as rheo.Store.Fetch promises. Other steps reuse it as their threshold for "a few" expired
-- leases or skipped events.
CREATE OR REPLACE FUNCTION {few_events}() RETURNS integer LANGUAGE sql IMMUTABLE AS $$
    SELECT 64
$$;
