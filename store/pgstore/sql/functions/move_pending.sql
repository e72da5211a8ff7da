-- move_pending is move_events without the types. Only earlier releases call it, directly or through sequence_pending.
CREATE OR REPLACE FUNCTION {move_pending}(
    of_stream bigint, waits boolean, max_events integer, max_bytes integer, OUT last_serial bigint, OUT newest_serial bigint, OUT dropped json
) LANGUAGE plpgsql AS $$
BEGIN
    SELECT m.last_serial, m.newest_serial, m.dropped INTO last_serial, newest_serial, dropped
    FROM {move_events}(of_stream, waits, max_events, max_bytes) m;
END $$;

CALL {set_search_path}($n${move_pending}$n$);
