-- Returns a defectRow for each role that can write to both the log and the groups' progress, but can't execute all the
-- functions that this requires. The detail is the missing GRANT. $1, $3 and $4 are the streams, events and ledgers
-- tables, and $2 lists the functions. If $5 is true it checks only the current role, and otherwise every role that can
-- log in.
-- Callers: queryMissingGrants in schema_inspect.go.

SELECT 'no execute', r.rolname::text,
       format(E'GRANT EXECUTE ON FUNCTION %s\nTO %I;', string_agg(p.oid::regproc::text, ', ' ORDER BY p.proname), r.rolname)
FROM pg_roles r, pg_class streams
JOIN pg_proc p ON p.pronamespace = streams.relnamespace AND p.proname = ANY ($2::text[]::name[])
WHERE streams.oid = $1::text::regclass AND (r.rolname = current_user OR r.rolcanlogin AND NOT $5::boolean)
  AND has_table_privilege(r.oid, to_regclass($3::text), 'INSERT') AND has_table_privilege(r.oid, to_regclass($4::text), 'UPDATE')
  AND p.prokind = 'f' AND p.prorettype <> 'trigger'::regtype AND NOT p.prosecdef
  AND NOT has_function_privilege(r.oid, p.oid, 'EXECUTE')
GROUP BY r.rolname
ORDER BY r.rolname
