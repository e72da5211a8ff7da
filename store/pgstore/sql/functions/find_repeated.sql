-- find_repeated returns the ID of a scheduled event, if the present transaction has already scheduled the same for the same time. A trigger for
-- each row does that. To replace the event would leave an old version of the row, and each later call would have to read past all of them.
-- with_id is null if append makes the ID. At SERIALIZABLE, the search would conflict with others that schedule events, so it is left out.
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
