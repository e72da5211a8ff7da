-- sequence_pending runs one step of move_pending, and returns the dropped events. Only earlier releases call it.
CREATE OR REPLACE FUNCTION {sequence_pending}(of_stream bigint)
RETURNS TABLE (dropped_partition integer, dropped_id text, dropped_type text) LANGUAGE sql AS $$
    SELECT d.* FROM {move_pending}(of_stream, true, 500, 4194304) m, json_to_recordset(m.dropped) AS d(partition integer, id text, type text)
$$;

CALL {set_search_path}($n${sequence_pending}$n$);
