-- Lists the functions in $2, if one of them looks for tables in another schema than its own. $1 is the table of
-- streams. A function names a schema in its search_path. If the prefix has a schema, its text names that, too:
-- "shop"."rheo_pending". Each row is a defectRow, whose first column chooses the text and the repair in describeDefect.
-- This defect makes Ping fail.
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
