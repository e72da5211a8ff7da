-- has_conflict reports whether the partition already has an event with this ID but different content, either in the log
-- or staged, possibly by the current transaction. An erased event never conflicts, because its content is unknown.
-- BETWEEN and ORDER BY force the ID index, even with stale statistics.
--
-- It runs in users' transactions, so it must not take locks.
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
