-- ledger_runs decodes a ledger into one row per range of open events in the same state. It rejects a ledger with
-- waiting rows, so pass every ledger through split_ledger first. It must follow store/ledger/format.go, because a trim
-- would delete the events of any run that it misses. Commits and views depend on it too.
CREATE OR REPLACE FUNCTION {ledger_runs}(ledger bytea)
RETURNS TABLE (from_sequence bigint, to_sequence bigint, state text, attempt integer, at_micros bigint, claim text, consumer text, reason text)
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    version  integer := get_byte(ledger, 0);
    pos      integer := 1;
    head     bigint;
    v        bigint;
    runs     bigint;
    last_to  bigint := 0;
    last_at  bigint := 0;
    lease    integer := 0;      -- the lease used last, by number from 1
    leases   integer := 0;      -- introduced so far; the last 16 are in the arrays, by number modulo 16
    claims   text[]   := array_fill(''::text, ARRAY[16]);
    expiries bigint[] := array_fill(0::bigint, ARRAY[16]);
    holders  text[]   := array_fill(''::text, ARRAY[16]);
    strings  text[]   := '{}';
BEGIN
    IF version > 3 THEN
        RAISE EXCEPTION 'ledger encoding % is newer than this function: migrate the schema', version;
    END IF;
    SELECT u.pos INTO pos FROM {uvarint}(ledger, pos) u;
    IF version > 2 THEN -- missed events
        SELECT u.pos INTO pos FROM {uvarint}(ledger, pos) u;
    END IF;
    SELECT u.pos, u.value INTO pos, runs FROM {uvarint}(ledger, pos) u;
    FOR run IN 1 .. runs LOOP
        SELECT u.pos, u.value INTO pos, head FROM {uvarint}(ledger, pos) u;
        attempt := head >> CASE WHEN version = 1 THEN 5 ELSE 6 END;
        from_sequence := last_to + 1;
        IF head & 2 <> 0 THEN
            SELECT u.pos, u.value INTO pos, v FROM {uvarint}(ledger, pos) u;
            from_sequence := from_sequence + v + 1;
        END IF;
        to_sequence := from_sequence;
        IF head & 4 <> 0 THEN
            SELECT u.pos, u.value INTO pos, v FROM {uvarint}(ledger, pos) u;
            to_sequence := from_sequence + v + 1;
        END IF;
        last_to := to_sequence;
        reason := '';
        IF head & 8 <> 0 THEN
            SELECT u.pos, u.strings, u.value INTO pos, strings, reason FROM {ledger_string}(ledger, pos, strings) u;
        END IF;
        IF version > 1 AND head & 32 <> 0 THEN -- strikes
            SELECT u.pos INTO pos FROM {uvarint}(ledger, pos) u;
        END IF;
        IF head & 1 = 0 THEN
            state := 'available';
            claim := '';
            consumer := '';
            at_micros := 0;
            IF head & 16 = 0 THEN
                SELECT u.pos, u.value INTO pos, v FROM {uvarint}(ledger, pos) u;
                last_at := last_at + {zigzag}(v);
                at_micros := last_at;
            END IF;
        ELSE
            state := 'leased';
            IF head & 16 = 0 THEN
                SELECT u.pos, u.value INTO pos, v FROM {uvarint}(ledger, pos) u;
                IF v > 0 THEN
                    lease := leases - v + 1;
                ELSE
                    claim := '';
                    FOR i IN REVERSE 7 .. 0 LOOP
                        claim := claim || lpad(to_hex(get_byte(ledger, pos + i)), 2, '0');
                    END LOOP;
                    SELECT u.pos, u.value INTO pos, v FROM {uvarint}(ledger, pos + 8) u;
                    at_micros := {zigzag}(v);
                    IF leases > 0 THEN
                        at_micros := at_micros + expiries[(leases - 1) % 16 + 1];
                    END IF;
                    SELECT u.pos, u.strings, u.value INTO pos, strings, consumer FROM {ledger_string}(ledger, pos, strings) u;
                    leases := leases + 1;
                    lease := leases;
                    claims[(lease - 1) % 16 + 1] := claim;
                    expiries[(lease - 1) % 16 + 1] := at_micros;
                    holders[(lease - 1) % 16 + 1] := consumer;
                END IF;
            END IF;
            claim := claims[(lease - 1) % 16 + 1];
            at_micros := expiries[(lease - 1) % 16 + 1];
            consumer := holders[(lease - 1) % 16 + 1];
        END IF;
        RETURN NEXT;
    END LOOP;
END $$;

CALL {set_search_path}($n${ledger_runs}$n$);
