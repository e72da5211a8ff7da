-- Other transactions take serials meanwhile. The gap makes sure that this never sets the sequence back.
SELECT setval(name, greatest(nextval(name), (SELECT max(candidate) FROM {moved}), (SELECT max(serial) FROM {pending})) + 1000000)
FROM pg_get_serial_sequence($n${pending}$n$, 'serial') AS name;

-- The marks may hide events that have got their serials already.
DELETE FROM {moved};
