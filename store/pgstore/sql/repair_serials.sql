-- Advances the pending table's sequence past all serials in use, so that staged events keep their order. EnsureSchema
-- runs it in one transaction when inspect_serials.sql reports the defect.
-- Callers: describeDefect in schema_inspect.go.

-- Other transactions keep taking serials meanwhile, so leave a gap to be sure of never moving the sequence back.
SELECT setval(name, greatest(nextval(name), (SELECT max(candidate) FROM {moved}), (SELECT max(serial) FROM {pending})) + 1000000)
FROM pg_get_serial_sequence($n${pending}$n$, 'serial') AS name;

-- Reset the low-water marks, which may be hiding pending events with low serials.
DELETE FROM {moved};
