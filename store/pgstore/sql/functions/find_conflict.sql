-- find_conflict returns one of the given events for which has_conflict is true. Only earlier releases call it.
CREATE OR REPLACE FUNCTION {find_conflict}(of_stream bigint, partitions integer[], ids text[], keys text[], types text[], payloads text[])
RETURNS TABLE (in_partition integer, with_id text) LANGUAGE sql STABLE AS $$
    SELECT i.partition, i.id FROM unnest(partitions, ids, keys, types, payloads) AS i(partition, id, key, type, payload)
    WHERE {has_conflict}(of_stream, i.partition, i.id, i.key, i.type, i.payload::jsonb) LIMIT 1
$$;

CALL {set_search_path}($n${find_conflict}$n$);
