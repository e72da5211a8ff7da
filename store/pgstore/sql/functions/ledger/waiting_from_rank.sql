-- waiting_from_rank returns the first rows of each lane that have at least this rank. ">= 0" selects the partial index.
-- It implements Lanes and LanesFrom of waiting.Source for sql/ledger/waiting_lanes.sql, and must keep its order.
CREATE OR REPLACE FUNCTION {waiting_from_rank}(of_set bigint, lanes bigint[], from_rank bigint, most bigint)
RETURNS SETOF {waiting} LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY
    SELECT w.* FROM unnest(lanes) AS n
    CROSS JOIN LATERAL (
        SELECT * FROM {waiting} w WHERE w.set_id = of_set AND w.lane = n AND w.rank >= 0 AND w.rank >= from_rank ORDER BY w.rank, w.last LIMIT most
    ) w;
END $$;

CALL {set_search_path}($n${waiting_from_rank}$n$);
