-- Returns a defectRow if the roles used for web requests have privileges on Rheo's objects, whether directly, through
-- PUBLIC or by inheritance. The detail revokes them. $1 is the streams table, and $2 and $3 list the relations and
-- functions.
-- Callers: queryDefects in schema_inspect.go.

WITH home AS (
    SELECT c.relnamespace AS oid FROM pg_class c WHERE c.oid = $1::text::regclass
), relations AS (
    SELECT c.oid FROM pg_class c WHERE c.relnamespace = (SELECT oid FROM home) AND c.relname = ANY ($2::text[]::name[])
), objects(kind, name, owner, acl, is_harmless) AS (
    SELECT 'TABLE', c.oid::regclass::text, c.relowner, c.relacl, false FROM pg_class c
    WHERE c.oid IN (TABLE relations UNION SELECT d.objid FROM pg_depend d -- include their sequences
                    WHERE d.refobjid IN (TABLE relations) AND d.deptype IN ('a', 'i') AND d.classid = 'pg_class'::regclass)
    UNION ALL
    -- A function without SECURITY DEFINER can do nothing that its caller can't. The read-only function that has it
    -- demands a secret token; see count_for_view.
    SELECT 'ROUTINE', p.oid::regproc::text, p.proowner, p.proacl, NOT p.prosecdef OR p.provolatile <> 'v' FROM pg_proc p
    WHERE p.pronamespace = (SELECT oid FROM home) AND p.proname = ANY ($3::text[]::name[])
), rights AS (
    SELECT r.rolname, o.kind, o.name, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee
    FROM objects o, aclexplode(o.acl) a, pg_roles r
    WHERE r.rolname IN ('anon', 'authenticated', 'web_anon') AND a.grantee <> o.owner AND NOT o.is_harmless
      AND CASE a.grantee WHEN r.oid THEN true WHEN 0 THEN has_schema_privilege(r.oid, (SELECT oid FROM home), 'USAGE')
                         ELSE pg_has_role(r.oid, a.grantee, 'USAGE') END
)
SELECT 'web roles', (SELECT string_agg(DISTINCT rolname, ', ') FROM rights), string_agg(command, E'\n' ORDER BY command DESC)
FROM (
    SELECT format(E'REVOKE ALL ON %s %s\nFROM %s;', kind, string_agg(name, ', ' ORDER BY name), grantees) AS command
    FROM (SELECT kind, name, string_agg(DISTINCT grantee, ', ') AS grantees FROM rights GROUP BY kind, name) AS by_object
    GROUP BY kind, grantees
) AS commands
HAVING count(*) > 0
