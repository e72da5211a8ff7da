-- Compares the catalog with what the migrations created, and returns a defectRow for each difference. A new kind of
-- defect needs a case in describeDefect.
--
-- $1 is the streams table, and $2 is the prefix without its schema. $3, $4 and $5 list the tables, views and functions.
-- Callers: queryDefects in schema_inspect.go.

WITH home AS MATERIALIZED (
    SELECT n.oid, n.nspname, n.nspowner, n.nspacl
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = $1::text::regclass
), relations AS MATERIALIZED (
    SELECT c.* FROM pg_class c WHERE c.relnamespace = (SELECT oid FROM home) AND c.relname = ANY (($3::text[] || $4::text[])::name[])
), functions AS MATERIALIZED (
    SELECT p.* FROM pg_proc p WHERE p.pronamespace = (SELECT oid FROM home) AND p.proname = ANY ($5::text[]::name[])
), pending AS MATERIALIZED (
    SELECT * FROM relations WHERE relname = $2::text || 'pending'
), missing AS (
    SELECT 'TABLE' AS kind, name, ARRAY(SELECT c.relnamespace FROM pg_class c WHERE c.relname = name::name) AS schemas
    FROM unnest($3::text[]) AS name WHERE name NOT IN (SELECT relname FROM relations)
    UNION ALL
    SELECT 'ROUTINE', name, ARRAY(SELECT p.pronamespace FROM pg_proc p WHERE p.proname = name::name)
    FROM unnest($5::text[]) AS name WHERE name NOT IN (SELECT proname FROM functions)
)

-- An object in a schema without a streams table can't belong to another store, so suggest SQL to move it back.
SELECT 'missing', string_agg(m.name, ', ' ORDER BY m.name), coalesce(string_agg((
    SELECT format('ALTER %s %s.%I SET SCHEMA %I;', m.kind, s::regnamespace, m.name, home.nspname) FROM unnest(m.schemas) AS s
    WHERE NOT EXISTS (SELECT FROM pg_class c WHERE c.relnamespace = s AND c.relname = ($2::text || 'streams')::name) LIMIT 1
), E'\n' ORDER BY m.name), '')
FROM missing m, home HAVING count(*) > 0

UNION ALL
SELECT 'later in the path', home.nspname::text, current_schema()::text
FROM home WHERE current_schema() <> home.nspname AND cardinality(parse_ident($1::text)) = 1

UNION ALL
SELECT CASE r.relkind WHEN 'p' THEN 'partitioned' ELSE 'inherited' END, r.relname, ''
FROM relations r WHERE r.relkind = 'p' OR EXISTS (SELECT FROM pg_inherits i WHERE i.inhparent = r.oid)

UNION ALL
SELECT 'row security', string_agg(r.relname, ', ' ORDER BY r.relname), current_user::text
FROM relations r WHERE row_security_active(r.oid) HAVING count(*) > 0

UNION ALL
SELECT 'trigger', r.relname, ''
FROM (VALUES ('noted', 'commit_noted'), ('events', 'finish_erased'), ('kept', 'finish_erased'), ('ledgers', 'drop_cursor')) AS needed(relation, name)
JOIN relations r ON r.relname = $2::text || needed.relation
WHERE NOT EXISTS (SELECT FROM pg_trigger t WHERE t.tgrelid = r.oid AND t.tgname = $2::text || needed.name AND t.tgenabled IN ('O', 'A'))

UNION ALL
SELECT 'counts', r.relname, ''
FROM relations r
WHERE r.relname = $2::text || 'rejected' AND 3 > (
    SELECT count(*) FROM pg_trigger t
    WHERE t.tgrelid = r.oid AND t.tgenabled IN ('O', 'A')
      AND t.tgname IN ($2::text || 'count_added', $2::text || 'count_removed', $2::text || 'count_truncated'))

-- If a table is renamed and replaced, views keep reading the old one.
UNION ALL
SELECT 'view', name, ''
FROM unnest($4::text[]) AS name LEFT JOIN relations v ON v.relname = name
WHERE v.oid IS NULL OR EXISTS (
    SELECT FROM pg_rewrite w JOIN pg_depend d ON d.classid = 'pg_rewrite'::regclass AND d.objid = w.oid
    WHERE w.ev_class = v.oid AND d.refclassid = 'pg_class'::regclass AND d.refobjid NOT IN (SELECT oid FROM relations))

UNION ALL
SELECT 'cached serials', s.seqrelid::regclass::text, s.seqcache::text
FROM pending JOIN pg_sequence s ON s.seqrelid = pg_get_serial_sequence(pending.oid::regclass::text, 'serial')::regclass
WHERE s.seqcache > 1

-- After a restore without privileges, a function's proacl is null. That is repaired automatically unless a user's
-- function calls it, whose callers may need the privilege. The last column repeats the migration's grants.
UNION ALL
SELECT CASE WHEN f.proacl IS NULL AND NOT EXISTS (
                SELECT FROM pg_proc caller WHERE strpos(caller.prosrc, f.proname) > 0 AND caller.proname <> ALL ($5::text[]::name[]))
            THEN 'lost privileges' ELSE 'open function' END,
       f.oid::regproc::text,
       concat_ws(E'\n', format('REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC;', f.oid::regproc), (
           SELECT string_agg(format('GRANT EXECUTE ON FUNCTION %s TO %s;', f.oid::regproc, a.grantee::regrole), E'\n')
           FROM aclexplode(pending.relacl) a WHERE a.privilege_type = 'INSERT' AND a.grantee <> f.proowner))
FROM functions f, pending
WHERE f.prosecdef AND f.provolatile = 'v' -- count_for_view checks its caller itself
  AND has_function_privilege('public', f.oid, 'EXECUTE') AND NOT has_table_privilege('public', pending.oid, 'INSERT')

UNION ALL
SELECT 'writable schema', home.oid::regnamespace::text,
       string_agg(CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END, ', ' ORDER BY a.grantee)
FROM home, aclexplode(home.nspacl) a
WHERE a.privilege_type = 'CREATE' AND a.grantee <> home.nspowner
  AND EXISTS (SELECT FROM functions f WHERE f.prosecdef AND CASE a.grantee WHEN 0 THEN true ELSE NOT pg_has_role(a.grantee, f.proowner, 'MEMBER') END)
GROUP BY home.oid
