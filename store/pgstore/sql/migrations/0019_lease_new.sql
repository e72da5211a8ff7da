-- The database leases new events itself, so that fetches of many processes do not wait for each other across the network.
-- Ledgers keep their format. An earlier release ignores the new column.

-- How the ledger ends, as in ledger.Tail. It is right only while its field "version" is the version of the row. Its field "added" has the leases
-- that lease_new has added since a process last wrote the ledger, each with the version that it came "after".
ALTER TABLE {ledgers} ADD COLUMN tail jsonb;

CREATE OR REPLACE FUNCTION {to_uvarint}(value bigint) RETURNS bytea LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    one_byte CONSTANT bytea := decode('00', 'hex');
    data     bytea := '';
BEGIN
    WHILE value >= 128 LOOP
        data := data || set_byte(one_byte, 0, (value & 127)::integer + 128);
        value := value >> 7;
    END LOOP;
    RETURN data || set_byte(one_byte, 0, value::integer);
END $$;

CREATE OR REPLACE FUNCTION {checksum}(data bytea) RETURNS bytea LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    of_byte CONSTANT bigint[] := '[0:255]={
        0,4067132163,3778769143,324072436,3348797215,904991772,648144872,3570033899,2329499855,2024987596,1809983544,2575936315,
        1296289744,3207089363,2893594407,1578318884,274646895,3795141740,4049975192,51262619,3619967088,632279923,922689671,3298075524,
        2592579488,1760304291,2075979607,2312596564,1562183871,2943781820,3156637768,1313733451,549293790,3537243613,3246849577,871202090,
        3878099393,357341890,102525238,4101499445,2858735121,1477399826,1264559846,3107202533,1845379342,2677391885,2361733625,2125378298,
        820201905,3263744690,3520608582,598981189,4151959214,85089709,373468761,3827903834,3124367742,1213305469,1526817161,2842354314,
        2107672161,2412447074,2627466902,1861252501,1098587580,3004210879,2688576843,1378610760,2262928035,1955203488,1742404180,2511436119,
        3416409459,969524848,714683780,3639785095,205050476,4266873199,3976438427,526918040,1361435347,2739821008,2954799652,1114974503,
        2529119692,1691668175,2005155131,2247081528,3690758684,697762079,986182379,3366744552,476452099,3993867776,4250756596,255256311,
        1640403810,2477592673,2164122517,1922457750,2791048317,1412925310,1197962378,3037525897,3944729517,427051182,170179418,4165941337,
        746937522,3740196785,3451792453,1070968646,1905808397,2213795598,2426610938,1657317369,3053634322,1147748369,1463399397,2773627110,
        4215344322,153784257,444234805,3893493558,1021025245,3467647198,3722505002,797665321,2197175160,1889384571,1674398607,2443626636,
        1164749927,3070701412,2757221520,1446797203,137323447,4198817972,3910406976,461344835,3484808360,1037989803,781091935,3705997148,
        2460548119,1623424788,1939049696,2180517859,1429367560,2807687179,3020495871,1180866812,410100952,3927582683,4182430767,186734380,
        3756733383,763408580,1053836080,3434856499,2722870694,1344288421,1131464017,2971354706,1708204729,2545590714,2229949006,1988219213,
        680717673,3673779818,3383336350,1002577565,4010310262,493091189,238226049,4233660802,2987750089,1082061258,1395524158,2705686845,
        1972364758,2279892693,2494862625,1725896226,952904198,3399985413,3656866545,731699698,4283874585,222117402,510512622,3959836397,
        3280807620,837199303,582374963,3504198960,68661723,4135334616,3844915500,390545967,1230274059,3141532936,2825850620,1510247935,
        2395924756,2091215383,1878366691,2644384480,3553878443,565732008,854102364,3229815391,340358836,3861050807,4117890627,119113024,
        1493875044,2875275879,3090270611,1247431312,2660249211,1828433272,2141937292,2378227087,3811616794,291187481,34330861,4032846830,
        615137029,3603020806,3314634738,939183345,1776939221,2609017814,2295496738,2058945313,2926798794,1545135305,1330124605,3173225534,
        4084100981,17165430,307568514,3762199681,888469610,3332340585,3587147933,665062302,2042050490,2346497209,2559330125,1793573966,
        3190661285,1279665062,1595330642,2910671697}';
    crc bigint := 4294967295;
BEGIN
    FOR i IN 0 .. length(data) - 1 LOOP
        crc := of_byte[(crc # get_byte(data, i)) & 255] # (crc >> 8);
    END LOOP;
    crc := crc # 4294967295;
    RETURN substring(int8send((crc & 255) << 24 | ((crc >> 8 & 255) << 16) | ((crc >> 16 & 255) << 8) | (crc >> 24)) FROM 5);
END $$;

CREATE OR REPLACE FUNCTION {add_leases}(INOUT ledger bytea, INOUT tail jsonb, leases jsonb) LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    format      CONSTANT integer := get_byte(ledger, 0);
    runs_size   CONSTANT integer := tail ->> 'bytes';
    runs        bytea := substring(ledger FROM length(ledger) - 3 - runs_size FOR runs_size);
    run_count   CONSTANT bigint := (tail ->> 'runs')::bigint + jsonb_array_length(leases);
    last_end    bigint := tail ->> 'end';
    last_expiry bigint := tail ->> 'expires';
    strings     integer[] := coalesce(translate(tail ->> 'strings', '[]', '{}'), '{}');
    lease       jsonb;
    gap         bigint;
    events      bigint;
    delta       bigint;
    consumer    bytea;
    place       integer;
BEGIN
    FOR i IN 0 .. jsonb_array_length(leases) - 1 LOOP
        lease := leases -> i;
        gap := (lease ->> 'from')::bigint - last_end - 1;
        last_end := lease ->> 'to';
        events := last_end - (lease ->> 'from')::bigint + 1;
        delta := (lease ->> 'expires')::bigint - last_expiry;
        last_expiry := lease ->> 'expires';

        runs := runs || {to_uvarint}(
            CASE WHEN format = 1 THEN 32 ELSE 64 END -- attempt 1
            + 1                                      -- flagLeased
            + CASE WHEN gap > 0 THEN 2 ELSE 0 END    -- flagGap
            + CASE WHEN events > 1 THEN 4 ELSE 0 END -- flagLong
        );
        IF gap > 0 THEN
            runs := runs || {to_uvarint}(gap - 1);
        END IF;
        IF events > 1 THEN
            runs := runs || {to_uvarint}(events - 2);
        END IF;
        runs := runs || decode('00' || (lease ->> 'claim'), 'hex') || {to_uvarint}((delta << 1) # (delta >> 63));

        consumer := decode(lease ->> 'consumer', 'hex');
        IF length(consumer) = 0 THEN
            runs := runs || {to_uvarint}(0);
            CONTINUE;
        END IF;
        consumer := {to_uvarint}(length(consumer)) || consumer;
        place := 1;
        WHILE place <= cardinality(strings) AND substring(runs FROM strings[place] + 1 FOR length(consumer)) <> consumer LOOP
            place := place + 1;
        END LOOP;
        runs := runs || {to_uvarint}(place);
        IF place > cardinality(strings) THEN
            strings := strings || length(runs);
            runs := runs || consumer;
        END IF;
    END LOOP;

    ledger := substring(ledger FOR 1) || {to_uvarint}(last_end);
    IF format = 3 THEN
        ledger := ledger || {to_uvarint}((tail ->> 'missed')::bigint);
    END IF;
    ledger := ledger || {to_uvarint}(run_count) || runs;
    ledger := ledger || {checksum}(ledger);
    tail := tail || jsonb_build_object('runs', run_count, 'bytes', length(runs), 'end', last_end, 'expires', last_expiry, 'strings', strings);
END $$;

CALL {set_search_path}($n${add_leases}$n$);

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

INSERT INTO {migrations} (version) VALUES (-19);
