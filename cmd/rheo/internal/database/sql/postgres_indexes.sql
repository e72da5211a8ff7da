-- The valid indexes of the tables whose names are in $1. If CREATE INDEX CONCURRENTLY fails, it leaves an invalid index.
SELECT name,
    (SELECT string_agg(pg_get_indexdef(i.indexrelid, n, true), ', ' ORDER BY n) FROM generate_series(1, i.indnkeyatts) n),
    i.indisunique
FROM unnest($1::text[]) name JOIN pg_index i ON i.indrelid = to_regclass(name)
WHERE i.indisvalid
