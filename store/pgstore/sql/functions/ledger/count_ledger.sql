-- count_ledger counts a ledger's open events for the lag view, the same way as storekit.PartitionInfo
-- (TestLagViewHasTheCountsOfInfo). It doesn't read the waiting rows. If the first of them has just become due, one
-- event counts as due, and if it has been due for ten seconds, all of them do.
--
--     in_flight         events with a lease that has not expired
--     retrying          all other open events, whether they have failed or not. The next three are parts of it
--     behind            events with neither an attempt nor a due time, in the ledger or in its waiting rows
--     waiting_for_time  events that are not due yet
--     waiting_for_key   the waiting rows that count neither as due nor as waiting for a time
--     estimated         the last two counts may be inexact
--
-- If the last fetch found idle keys, no event counts as behind or as waiting for its key, because the view would
-- otherwise assume that the keys are busy.
--
-- A ledger's first byte is its format version (store/ledger/format.go), which is 4 if it has waiting rows.
CREATE OR REPLACE FUNCTION {count_ledger}(
    ledger bytea, now bigint, OUT in_flight bigint, OUT retrying bigint, OUT behind bigint, OUT waiting_for_time bigint,
    OUT waiting_for_key bigint, OUT estimated boolean)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    pos     integer := 1;
    v       bigint;
    header  bigint[];
    parked  bigint := 0;
    delayed bigint := 0;
    due     bigint := 0;
    is_idle boolean := false;
BEGIN
    IF get_byte(nullif(ledger, ''), 0) = 4 THEN
        FOR i IN 1 .. 9 LOOP -- cursor, missed, set, stamp, count, failed, put off, floor, due time
            SELECT u.pos, u.value INTO pos, v FROM {uvarint}(ledger, pos) u;
            header := header || v;
        END LOOP;
        parked := header[5];
        delayed := header[6] + header[7];
        -- A due time up to 2^48 is a position; see store/waiting/position.go.
        -- One in this range is in seconds, and says that keys are idle; see store/waiting/idle_keys.go.
        is_idle := header[9] BETWEEN 1 << 29 AND 1::bigint << 33;
        due := CASE WHEN header[9] * CASE WHEN is_idle THEN 1000000 WHEN header[9] <= 1::bigint << 48 THEN 16 ELSE 1 END
                         <= now - 10000000 THEN parked
                    WHEN header[9] <= now THEN 1 ELSE 0 END;
    END IF;
    SELECT coalesce(sum(r.events) FILTER (WHERE r.state = 'leased' AND r.at_micros > now), 0),
           coalesce(sum(r.events) FILTER (WHERE r.state = 'available' OR r.at_micros <= now), 0) + parked,
           coalesce(sum(r.events) FILTER (WHERE r.attempt = 0 AND r.at_micros = 0), 0) + parked - delayed,
           coalesce(sum(r.events) FILTER (WHERE r.state = 'available' AND r.at_micros > now), 0) + greatest(delayed - due, 0)
    INTO in_flight, retrying, behind, waiting_for_time
    FROM (SELECT d.*, d.to_sequence - d.from_sequence + 1 AS events FROM {ledger_runs}(({split_ledger}(ledger)).runs) d) r;
    waiting_for_key := parked - greatest(delayed, due);
    estimated := behind > 0 OR due > 0;
    IF is_idle THEN
        behind := 0;
        waiting_for_key := 0;
    END IF;
END $$;

CALL {set_search_path}($n${count_ledger}$n$);
