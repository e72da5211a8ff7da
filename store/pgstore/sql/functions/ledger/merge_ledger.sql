-- merge_ledger rescues a settlement or renewal whose compare-and-swap has failed. If all the intervening changes came
-- from lease_new, it adds those leases to new_ledger and writes the result. Either way, it returns the row's current
-- ledger. Only earlier releases call it, so its behaviour must not change.
--
-- The tail column describes how the encoding ends (ledger.Tail), and is valid only if its "version" matches the row's.
-- Its "added" list has lease_new's leases, each with its expiry in "expires" and the version that it was added to in
-- "after".
CREATE OR REPLACE FUNCTION {merge_ledger}(
    of_group bigint, in_partition integer, old_version bigint, new_version bigint, new_frontier bigint, new_due bigint, new_ledger bytea, new_tail jsonb,
    OUT version bigint, OUT cursor bigint, OUT ledger bytea
) LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    stored  record;
    later   jsonb;
    changed record;
BEGIN
    -- It looks before it locks: a transaction that has locked a row keeps others waiting until its commit is on the disk.
    FOR pass IN 0 .. 1 LOOP
        PERFORM FROM {ledgers} l WHERE pass = 1 AND l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition
        ORDER BY l.partition DESC LIMIT 1 FOR UPDATE;
        SELECT l.ctid, l.version, l.cursor, l.ledger, l.tail INTO stored FROM {ledgers} l
        WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
        version := stored.version;
        cursor := stored.cursor;
        ledger := stored.ledger;
        IF NOT FOUND OR new_tail IS NULL OR (stored.tail ->> 'version')::bigint IS DISTINCT FROM stored.version THEN
            RETURN;
        END IF;
        later := stored.tail -> 'added';
        WHILE (later -> 0 ->> 'after')::bigint <> old_version LOOP
            later := later - 0;
        END LOOP;
        IF later = '[]' THEN
            RETURN;
        END IF;
    END LOOP;

    FOR i IN 0 .. jsonb_array_length(later) - 1 LOOP
        new_due := least(new_due, (later -> i ->> 'expires')::bigint);
    END LOOP;
    changed := {add_leases}(new_ledger, new_tail, later);
    UPDATE {ledgers} l SET version = new_version, frontier = new_frontier, due = new_due, ledger = changed.ledger, leases = NULL, tail = changed.tail
    WHERE l.ctid = stored.ctid AND l.group_id + 0 = of_group AND l.partition + 0 = in_partition;
    version := new_version;
    ledger := changed.ledger;
END $$;

CALL {set_search_path}($n${merge_ledger}$n$);
