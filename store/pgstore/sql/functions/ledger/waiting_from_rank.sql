-- waiting_from_rank returns each lane's first rows from from_rank on, in the order that waiting.Source.Lanes requires.
-- ">= 0" selects the partial index.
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
