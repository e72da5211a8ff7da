-- few_events is the number of queued events in a partition up to which a fetch simply takes them by sequence. Above it, the fetch shares its capacity
-- between keys (is_round_robin), and between failing events and the others (lease_in_partition), as rheo.Store.Fetch promises.
--
-- Like each function here that is one SQL expression, it is inlined when a statement is planned, so it costs no call. A SET clause would prevent that.
CREATE OR REPLACE FUNCTION {few_events}() RETURNS integer LANGUAGE sql IMMUTABLE AS $$
    SELECT 64
$$;
