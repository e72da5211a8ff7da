-- A template for the end of every migration that creates objects. The caller replaces CREATED with their names. The
-- text below is part of the output of Migrations.
-- Callers: revokeFromWebRoles in schema_objects.go.

-- Default privileges may have given the new objects to the roles of web requests, as on Supabase and with PostgREST.
DO $revoke$ DECLARE command text; BEGIN
    FOR command IN
        WITH created AS (
            SELECT c.relnamespace AS home, (left(c.relname, -length('migrations')) || suffix)::name AS name
            FROM pg_class c, string_to_table('CREATED', ' ') AS suffix WHERE c.oid = $n${migrations}$n$::regclass
        ), relations AS (SELECT c.oid FROM pg_class c JOIN created ON (c.relnamespace, c.relname) = (home, name))
        SELECT DISTINCT format('REVOKE ALL ON %s FROM %I CASCADE', o.name, r.rolname) FROM (
            SELECT 'TABLE ' || c.oid::regclass, c.relowner, c.relacl FROM pg_class c WHERE c.oid IN (
                TABLE relations UNION SELECT objid FROM pg_depend WHERE refobjid IN (TABLE relations) AND deptype IN ('a', 'i') AND classid = 'pg_class'::regclass)
            UNION ALL
            SELECT 'ROUTINE ' || p.oid::regprocedure, p.proowner, p.proacl FROM pg_proc p JOIN created ON (p.pronamespace, p.proname) = (home, name)
        ) AS o(name, owner, acl), aclexplode(o.acl) a JOIN pg_roles r ON r.oid = a.grantee
        WHERE r.rolname IN ('anon', 'authenticated', 'web_anon') AND r.oid <> o.owner
    LOOP
        EXECUTE command;
    END LOOP;
END $revoke$;
