-- fetched_events returns the events that lease_in_group has leased with with_claim, the random token that all leases of
-- one fetch share. It runs after the fetch has committed, so that no lock is held while the payloads cross the network.
-- rows_fetch.go reads the columns by position, and rows_leased.go relies on the order by partition and sequence.
--
-- Consecutive leases can form a run, whose events are read with one index scan. The run's first row in in_flight has
-- its end in run_end, and the other rows have null, so run_end >= 0 selects both the first rows and the partial index
-- on claim. Erased events and leases that no run covers aren't returned.
--
-- OFFSET 0 stops PostgreSQL from merging the subqueries into a join, which could change the order.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {fetched_events}(of_stream bigint, with_claim bigint)
RETURNS TABLE (
    sequence bigint, ts timestamptz, partition integer, id text, key text, type text, metadata jsonb, payload jsonb,
    attempts integer, reason text, expires bigint, is_held boolean, is_woken boolean)
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY
    SELECT event.sequence, event.ts, event.partition, event.id COLLATE "default", event.key COLLATE "default", event.type COLLATE "default",
           event.metadata, event.payload, run.attempts, run.reason, run.expires, run.is_held, run.is_woken
    FROM (SELECT * FROM {in_flight} lease WHERE lease.claim = with_claim AND lease.run_end >= 0 ORDER BY lease.partition, lease.sequence OFFSET 0) run
    CROSS JOIN LATERAL (
        (SELECT kept.sequence, kept.ts, kept.partition, kept.id, kept.key, kept.type, kept.metadata, kept.payload FROM {kept} kept
         WHERE kept.stream_id = of_stream AND kept.partition = run.partition AND kept.sequence BETWEEN run.sequence AND run.run_end
         ORDER BY kept.sequence)
        UNION ALL
        (SELECT log.sequence, log.ts, log.partition, log.id, log.key, log.type, log.metadata, log.payload FROM {events} log
         WHERE log.stream_id = of_stream AND log.partition = run.partition AND log.sequence BETWEEN run.sequence AND run.run_end AND log.payload IS NOT NULL
         ORDER BY log.sequence)
        OFFSET 0
    ) event;
END $$;

CALL {set_search_path}($n${fetched_events}$n$);
