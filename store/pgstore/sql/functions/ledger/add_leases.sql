-- add_leases appends first-attempt leases after a ledger's last run, and moves the cursor to the end of the last lease.
-- The result must be exactly what package ledger would encode; see its format.go, and ledger.Tail for the tail. Only
-- earlier releases use it, through lease_new and merge_ledger.
--
-- A lease looks like {"from": 21, "to": 30, "expires": 1700000000000000, "claim": "HEX", "consumer": "HEX"}.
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
