-- swap_limits stores each of a group's records that is new or still has the version in replaced (compare-and-swap), and
-- returns the IDs that it stored. The arrays are parallel and sorted by ID, which gives a consistent lock order.
--
-- An upsert would read every version of the record that an old snapshot retains, even when the swap is lost. An
-- existing record is therefore found the same way as in find_cursor, and updated by ctid.
CREATE OR REPLACE FUNCTION {swap_limits}(
    of_group bigint, ids bigint[], versions bigint[], expiries bigint[], contents text[], replaced bigint[], OUT written bigint[]
) LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    given record;
BEGIN
    FOR given IN SELECT * FROM unnest(ids, versions, expiries, contents, replaced) AS r(id, version, expires, value, replaces) LOOP
        IF given.replaces <> 0 THEN
            UPDATE {limits} l SET version = given.version, expires = given.expires, value = given.value
            WHERE l.group_id + 0 = of_group AND l.id + 0 = given.id AND l.version = given.replaces AND l.ctid = (
                SELECT stored.ctid FROM {limits} stored
                WHERE stored.group_id = of_group AND stored.id BETWEEN given.id AND given.id ORDER BY stored.id DESC LIMIT 1);
            IF FOUND THEN
                written := written || given.id;
                CONTINUE;
            END IF;
            -- The swap is lost, unless the record has expired and been removed since the caller read it.
            PERFORM FROM {limits} l WHERE l.group_id = of_group AND l.id BETWEEN given.id AND given.id ORDER BY l.id DESC LIMIT 1;
            CONTINUE WHEN FOUND;
        END IF;
        INSERT INTO {limits} (group_id, id, version, expires, value) VALUES (of_group, given.id, given.version, given.expires, given.value)
        ON CONFLICT (group_id, id) DO NOTHING;
        IF FOUND THEN
            written := written || given.id;
        END IF;
    END LOOP;
END $$;

CALL {set_search_path}($n${swap_limits}$n$);
