-- find_ids returns the stored or staged events with the given partitions and IDs, searching the same way as
-- has_conflict. A staged event has the sequence -1. findIDs in schedule.go relies on the JSON field names.
CREATE OR REPLACE FUNCTION {find_ids}(of_stream bigint, events jsonb) RETURNS json LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN (
        SELECT coalesce(json_agg(f), 'null')
        FROM jsonb_to_recordset(events) AS i(partition integer, id text)
        CROSS JOIN LATERAL (
            (SELECT e.partition, e.sequence, e.id, e.key, e.type, e.metadata, e.payload::text, (extract(epoch FROM e.ts) * 1000000)::bigint AS micros
             FROM {events} e WHERE e.stream_id = of_stream AND e.partition = i.partition AND e.id BETWEEN i.id AND i.id ORDER BY e.id LIMIT 1)
            UNION ALL
            (SELECT w.partition, -1, w.id, w.key, w.type, w.metadata, w.payload::text, (extract(epoch FROM w.ts) * 1000000)::bigint
             FROM {pending} w WHERE w.stream_id = of_stream AND w.partition = i.partition AND w.id BETWEEN i.id AND i.id AND NOT w.new_id
             ORDER BY w.id LIMIT 1)
            LIMIT 1
        ) f);
END $$;

CALL {set_search_path}($n${find_ids}$n$);
