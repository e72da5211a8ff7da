-- waiting_rows returns the first rows of a set that end at a sequence or later. It implements waiting.Source.Rows for
-- sql/ledger/waiting_rows.sql, and must keep its order. sql/trim_keep.sql and sql/kept_remove.sql find open events with
-- it, so a trim removes the events of a row that it misses. It takes no lock. It is a function so that its settings
-- keep the plan on the primary key.
CREATE OR REPLACE FUNCTION {waiting_rows}(of_set bigint, start bigint, most bigint) RETURNS SETOF {waiting} LANGUAGE plpgsql STABLE STRICT ROWS 10
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY SELECT * FROM {waiting} w WHERE w.set_id = of_set AND w.last >= start ORDER BY w.last LIMIT most;
END $$;

CALL {set_search_path}($n${waiting_rows}$n$);
