-- The indexes of the tables in $1, except invalid ones, which a failed CREATE INDEX CONCURRENTLY leaves behind.
SELECT name,
    (SELECT string_agg(pg_get_indexdef(i.indexrelid, n, true), ', ' ORDER BY n) FROM generate_series(1, i.indnkeyatts) n),
    i.indisunique
FROM unnest($1::text[]) name JOIN pg_index i ON i.indrelid = to_regclass(name)
WHERE i.indisvalid
