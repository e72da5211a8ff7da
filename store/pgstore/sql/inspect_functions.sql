-- Returns a defectRow that lists the functions in $2, if any of them looks for its tables in another schema. This
-- defect makes Ping fail. $1 is the streams table. A function names a schema in its search_path and, if the prefix
-- includes a schema, also in its body, as in "shop"."rheo_pending".
-- Callers: queryFunctionDefects in schema_inspect.go.

SELECT 'other schema', n.oid::regnamespace::text, string_agg(p.proname, ', ' ORDER BY p.proname)
FROM pg_class streams
JOIN pg_namespace n ON n.oid = streams.relnamespace
JOIN pg_proc p ON p.pronamespace = n.oid AND p.proname = ANY ($2::text[]::name[])
LEFT JOIN LATERAL (SELECT s.setting FROM unnest(p.proconfig) AS s(setting) WHERE starts_with(s.setting, 'search_path=')) path ON true
WHERE streams.oid = $1::text::regclass
GROUP BY n.oid
HAVING bool_or(coalesce(path.setting <> format('search_path=%I, pg_temp', n.nspname), p.prosecdef)
               OR strpos(replace(p.prosrc, '"' || replace(n.nspname, '"', '""') || '"."', ''), '"."') > 0)
