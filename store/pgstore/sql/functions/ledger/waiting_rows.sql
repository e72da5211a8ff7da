-- waiting_rows returns a set's first rows that end at or after start, in the order that waiting.Source.Rows requires.
-- Trims also use it to find open events, and would delete the events of any row that it misses. It is a function so
-- that its settings keep the plan on the primary key.
CREATE OR REPLACE FUNCTION {waiting_rows}(of_set bigint, start bigint, most bigint) RETURNS SETOF {waiting} LANGUAGE plpgsql STABLE STRICT ROWS 10
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY SELECT * FROM {waiting} w WHERE w.set_id = of_set AND w.last >= start ORDER BY w.last LIMIT most;
END $$;

CALL {set_search_path}($n${waiting_rows}$n$);
