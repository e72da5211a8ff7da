-- lease_new leases up to wanted events after the cursor, one partition at a time. Only earlier releases call it, as
-- their usual fetch, so its behaviour must not change.
--
-- It stops at a partition that needs a decision in Go: open events are due (unless passes_due is set), events have been
-- missed, or the ledger has no tail for its version (see ledger.Tail).
--
-- holder is a lease for add_leases, without the numbers. The leased ranges are stored in the setting rheo.leased, so
-- that the next statement can read the events.
CREATE OR REPLACE FUNCTION {lease_new}(
    of_stream bigint, of_group bigint, in_partitions integer[], with_config text, test_time bigint,
    wanted bigint, holder jsonb, duration bigint, new_version bigint, passes_due boolean
) RETURNS TABLE (in_partition integer, first bigint, high bigint, leased_from bigint, leased_to bigint, expires bigint, ledger bytea) LANGUAGE plpgsql
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    max_bytes  CONSTANT integer := 4096; -- the checksum of a larger ledger takes too long
    max_added  CONSTANT integer := 64;
    now_micros CONSTANT bigint := coalesce(test_time, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint);
    due_until  CONSTANT bigint := CASE WHEN passes_due THEN -1 ELSE now_micros END;
    candidates integer[];
    needs_go   boolean;
    locked     record;
    lease      jsonb;
    changed    record;
    ranges     jsonb := '[]';
BEGIN
    SELECT array_agg(n.number ORDER BY n.place), bool_or(l.due <= due_until OR (l.tail ->> 'version')::bigint IS DISTINCT FROM l.version)
    INTO candidates, needs_go
    FROM unnest(in_partitions) WITH ORDINALITY AS n(number, place)
    CROSS JOIN LATERAL (SELECT l.version, l.cursor, l.due, l.tail FROM {ledgers} l -- from the end of the index; see fetch_due_few
                        WHERE l.group_id = of_group AND l.partition BETWEEN n.number AND n.number ORDER BY l.partition DESC LIMIT 1) l
    CROSS JOIN LATERAL (SELECT p.high FROM {partitions} p
                        WHERE p.stream_id = of_stream AND p.partition BETWEEN n.number AND n.number ORDER BY p.partition DESC LIMIT 1) p
    WHERE (l.due <= due_until OR l.cursor < p.high)
      AND EXISTS (SELECT FROM {groups} g WHERE g.id = of_group AND g.config::text = with_config
                  AND coalesce((g.config ->> 'paused_until')::bigint, 0) <= now_micros);
    IF candidates IS NULL OR needs_go THEN
        RETURN;
    END IF;

    FOREACH in_partition IN ARRAY candidates LOOP
        -- It waits only if it has no choice, and holds no other ledger. So there is no deadlock.
        IF expires IS NULL AND in_partition = candidates[cardinality(candidates)] THEN
            SELECT l.ctid, l.version, l.cursor, l.due, l.ledger, l.tail INTO locked FROM {ledgers} l
            WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition
            ORDER BY l.partition DESC LIMIT 1 FOR UPDATE;
        ELSE
            SELECT l.ctid, l.version, l.cursor, l.due, l.ledger, l.tail INTO locked FROM {ledgers} l
            WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition
            ORDER BY l.partition DESC LIMIT 1 FOR UPDATE SKIP LOCKED;
        END IF;
        CONTINUE WHEN NOT FOUND;
        SELECT p.first, p.high INTO first, high FROM {partitions} p
        WHERE p.stream_id = of_stream AND p.partition BETWEEN in_partition AND in_partition ORDER BY p.partition DESC LIMIT 1;
        EXIT WHEN NOT FOUND OR locked.due <= due_until OR first > locked.cursor + 1;
        CONTINUE WHEN locked.cursor >= high;
        EXIT WHEN (locked.tail ->> 'version')::bigint IS DISTINCT FROM locked.version; -- an earlier release writes no tail
        EXIT WHEN length(locked.ledger) > max_bytes OR jsonb_array_length(locked.tail -> 'added') >= max_added;

        leased_from := locked.cursor + 1;
        leased_to := least(high, locked.cursor + wanted);
        expires := coalesce(expires, coalesce(test_time, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint) + duration);
        lease := jsonb_build_array(holder || jsonb_build_object('from', leased_from, 'to', leased_to, 'expires', expires, 'after', locked.version));
        changed := {add_leases}(locked.ledger, locked.tail, lease);
        ledger := changed.ledger;
        UPDATE {ledgers} l
        SET version = new_version, cursor = leased_to, due = least(l.due, expires), ledger = changed.ledger, leases = NULL,
            tail = changed.tail || jsonb_build_object('version', new_version, 'added', (locked.tail -> 'added') || lease)
        WHERE l.ctid = locked.ctid AND l.group_id + 0 = of_group AND l.partition + 0 = in_partition;
        RETURN NEXT;

        ranges := ranges || jsonb_build_object('partition', in_partition, 'first', leased_from, 'last', leased_to);
        wanted := wanted - (leased_to - locked.cursor);
        EXIT WHEN wanted = 0;
    END LOOP;
    PERFORM set_config('rheo.leased', ranges::text, true) WHERE expires IS NOT NULL;
END $$;

CALL {set_search_path}($n${lease_new}$n$);
