-- find_repeated returns the ID of an identical event that the current transaction has already scheduled for the same
-- time, as row-level triggers often do. Replacing that event would leave a dead row version each time, and every later
-- call would have to read past them all. with_id is null if append generates the ID. The search is skipped at
-- SERIALIZABLE, where it would conflict with other transactions that schedule events.
CREATE OR REPLACE FUNCTION {find_repeated}(
    of_stream bigint, with_key text, with_name text, with_id text, with_due timestamptz, with_type text, with_metadata jsonb, with_payload jsonb
) RETURNS text LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    IF current_setting('transaction_isolation') = 'serializable' THEN
        RETURN NULL;
    END IF;
    RETURN (
        SELECT w.id FROM {scheduled} w
        WHERE w.stream_id = of_stream AND w.key = with_key AND w.name = with_name AND w.xmin = xid(pg_current_xact_id_if_assigned())
          AND w.id = coalesce(with_id, w.version) AND w.ts IS NULL
          AND (w.due, w.type, w.metadata, w.payload::text) IS NOT DISTINCT FROM (with_due, with_type, with_metadata, with_payload::text));
END $$;

CALL {set_search_path}($n${find_repeated}$n$);
