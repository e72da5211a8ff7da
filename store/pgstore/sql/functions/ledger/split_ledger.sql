-- split_ledger returns the set ID of a ledger's waiting rows, their number of events, and the rest of the ledger for
-- ledger_runs. That function deliberately rejects an unsplit ledger with waiting rows, so that an older release can't
-- overlook them. Trims, commits and views depend on this function following store/ledger/format.go. count_ledger
-- decodes the same header separately.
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
