-- count_fetched returns how many events a fetch has leased; see fetched_events for the runs. It must stay volatile, so that
-- it sees the leases in the statement that has made them.
-- Locks: none.
CREATE OR REPLACE FUNCTION {count_fetched}(with_claim bigint) RETURNS bigint LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN (SELECT coalesce(sum(run.run_end - run.sequence + 1), 0) FROM {in_flight} run WHERE run.claim = with_claim AND run.run_end >= 0);
END $$;

CALL {set_search_path}($n${count_fetched}$n$);
