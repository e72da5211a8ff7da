-- has_conflict reports whether the partition has the ID with another content: in the log, or pending, or in the present
-- transaction. Nobody knows what the content of an erased event was. BETWEEN and ORDER BY leave only the index of IDs,
-- even with old statistics.
--
-- Appends in your transaction call it, so it must lock nothing. move_events uses it to report the events that it drops.
CREATE OR REPLACE FUNCTION {has_conflict}(of_stream bigint, in_partition integer, with_id text, with_key text, with_type text, with_payload jsonb)
RETURNS boolean LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN coalesce(
        (SELECT e.payload IS NOT NULL AND (e.key, e.type, e.payload) <> (with_key, with_type, with_payload) FROM {events} e
         WHERE e.stream_id = of_stream AND e.partition = in_partition AND e.id BETWEEN with_id AND with_id ORDER BY e.id LIMIT 1),
        (SELECT true FROM {pending} w
         WHERE w.stream_id = of_stream AND w.partition = in_partition AND w.id BETWEEN with_id AND with_id AND NOT w.new_id
           AND (w.key, w.type, w.payload) <> (with_key, with_type, with_payload) ORDER BY w.id LIMIT 1),
        false);
END $$;

CALL {set_search_path}($n${has_conflict}$n$);
