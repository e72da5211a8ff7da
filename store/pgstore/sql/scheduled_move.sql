WITH taken AS MATERIALIZED (
    SELECT i.number, i.ts AS given_ts, w.*
    FROM unnest($2::text[], $3::text[], $4::text[], $5::timestamptz[]) WITH ORDINALITY AS i(key, name, version, ts, number)
    CROSS JOIN LATERAL (
        SELECT w.ctid AS location, w.* FROM {scheduled} w
        WHERE w.stream_id = $1::bigint AND w.key = i.key AND w.name = i.name AND w.version = i.version
        FOR UPDATE SKIP LOCKED
    ) w
), removed AS (
    DELETE FROM {scheduled} WHERE ctid = ANY (ARRAY(SELECT t.location FROM taken t))
)
INSERT INTO {pending} (stream_id, ts, partition, id, key, type, metadata, payload)
SELECT t.stream_id, t.given_ts, t.partition, t.id, t.key, t.type, t.metadata, t.payload FROM taken t ORDER BY t.number
