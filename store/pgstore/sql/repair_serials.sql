-- Moves the sequence of the table pending past all serials in use, so that staged events keep their order. EnsureSchema
-- runs it in one transaction, if inspect_serials.sql has found that defect.
-- Callers: describeDefect in schema_inspect.go.

-- Other transactions take serials meanwhile. The gap makes sure that this never sets the sequence back.
SELECT setval(name, greatest(nextval(name), (SELECT max(candidate) FROM {moved}), (SELECT max(serial) FROM {pending})) + 1000000)
FROM pg_get_serial_sequence($n${pending}$n$, 'serial') AS name;

-- The marks may hide events that have got their serials already.
DELETE FROM {moved};
