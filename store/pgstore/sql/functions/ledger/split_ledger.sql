-- split_ledger returns the set of a ledger's rows, the number of their events, and the rest of the ledger for
-- ledger_runs. That function still refuses a whole ledger with rows, so an older release cannot overlook them. It must
-- follow store/ledger/format.go. Trims, commits and views depend on it. count_ledger also decodes the header on its
-- own.
CREATE OR REPLACE FUNCTION {split_ledger}(ledger bytea, OUT set_id bigint, OUT events bigint, OUT runs bytea) LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    pos    integer := 1;
    v      bigint;
    header bigint[];
BEGIN
    events := 0;
    runs := nullif(ledger, '');
    IF get_byte(runs, 0) = 4 THEN
        FOR i IN 1 .. 10 LOOP -- cursor, missed, and the numbers about the rows
            SELECT u.pos, u.value INTO pos, v FROM {uvarint}(ledger, pos) u;
            header := header || v;
        END LOOP;
        set_id := header[3];
        events := header[5];
        runs := decode('0200', 'hex') || substring(ledger FROM pos + 1); -- version 2 has the same runs
    END IF;
END $$;

CALL {set_search_path}($n${split_ledger}$n$);
