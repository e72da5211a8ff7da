-- A template for the end of every upgrade from firstArranged on. The caller replaces OLDER with the names of the
-- earlier migrations' objects, and CREATED with those of this migration. TestUpgradeKeepsRights covers it. The text
-- below is part of the output of Migrations.
-- Callers: grantFunctions in schema_objects.go.

-- Default privileges may keep new functions from PUBLIC. So each role that has a right on an older table, view or
-- function gets the functions that it lacks, except those that write as their owner. The others give no access to data.
-- PUBLIC gets the new ones only if it has all older ones.
DO $grant$ DECLARE command text; BEGIN
    FOR command IN
        WITH names AS (
            SELECT c.relnamespace AS home, (left(c.relname, -length('migrations')) || suffix)::name AS name, is_older
            FROM pg_class c, (VALUES (true, 'OLDER'), (false, 'CREATED')) AS v(is_older, list), string_to_table(list, ' ') AS suffix
            WHERE c.oid = $n${migrations}$n$::regclass
        ), relations AS (
            SELECT c.* FROM pg_class c JOIN names ON (c.relnamespace, c.relname) = (home, name) WHERE is_older
        ), functions AS MATERIALIZED (
            SELECT p.oid, p.proacl, is_older FROM pg_proc p JOIN names ON (p.pronamespace, p.proname) = (home, name)
            WHERE p.prokind = 'f' AND p.prorettype <> 'trigger'::regtype AND NOT (p.prosecdef AND p.provolatile = 'v')
        ), lists(acl) AS (
            SELECT coalesce(relacl, acldefault('r', relowner)) FROM relations
            UNION ALL SELECT a.attacl FROM relations r JOIN pg_attribute a ON a.attrelid = r.oid
            UNION ALL SELECT proacl FROM functions WHERE is_older
        ), roles(name) AS MATERIALIZED (
            SELECT r.rolname FROM lists, aclexplode(acl) a JOIN pg_roles r ON r.oid = a.grantee
            UNION SELECT 'public' FROM functions WHERE is_older HAVING bool_and(has_function_privilege('public', oid, 'EXECUTE'))
        )
        SELECT format('GRANT EXECUTE ON FUNCTION %s TO %I', string_agg(f.oid::regprocedure::text, ', '), r.name)
        FROM roles r, functions f WHERE NOT has_function_privilege(r.name, f.oid, 'EXECUTE') GROUP BY r.name
    LOOP
        EXECUTE command;
    END LOOP;
END $grant$;
