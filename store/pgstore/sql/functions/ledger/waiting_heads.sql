-- waiting_heads returns the first row of each lane whose turn is next, in the order that waiting.Source.Heads requires.
-- Only a lane's first row has a turn above 0.
CREATE OR REPLACE FUNCTION {waiting_heads}(of_set bigint, start bigint, most bigint) RETURNS SETOF {waiting} LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY SELECT * FROM {waiting} w WHERE w.set_id = of_set AND w.turn > 0 AND w.turn >= start ORDER BY w.turn, w.last LIMIT most;
END $$;

CALL {set_search_path}($n${waiting_heads}$n$);
