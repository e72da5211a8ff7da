-- Returns the tables in $1 that exist in the schema $2, or in search_path if $2 is empty. It reads pg_class instead of
-- calling to_regclass, so that it sees either all tables of a concurrent installation or none.
--
-- If $3 is true, a table that has strayed into another schema also counts, because inspect_schema.sql can say how to
-- move it back. A schema that has the streams table $4 belongs to another store.
-- Callers: querySchemaState in schema.go.

SELECT to_json(ARRAY(
    SELECT name FROM unnest($1::text[]) AS name
    WHERE coalesce(
        (SELECT true FROM pg_class c
         WHERE c.relname = name::name AND c.relnamespace = ANY (ARRAY(
             SELECT n.oid FROM pg_namespace n
             WHERE n.nspname = ANY (CASE $2::text WHEN '' THEN current_schemas(false) ELSE ARRAY[$2::text::name] END)))
         LIMIT 1),
        (SELECT true FROM pg_class c
         WHERE $3::boolean AND c.relname = name::name
           AND NOT EXISTS (SELECT FROM pg_class s WHERE s.relnamespace = c.relnamespace AND s.relname = $4::text::name)
         LIMIT 1))))
