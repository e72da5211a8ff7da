-- Finds the roles that may write both the log and the progress of groups, but may not execute all functions that this
-- needs. The detail grants them. $1 is the table of streams, and $2 has the names of the functions. $3 and $4 are the
-- tables of events and of ledgers. If $5 is true, it looks only at the present role, and otherwise at all that can log
-- in. Each row is a defectRow, whose first column chooses the text and the repair in describeDefect.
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
