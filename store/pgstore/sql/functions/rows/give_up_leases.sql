-- give_up_leases implements store.GiveUpInFlight for the leased events in ranges, and returns how many it affected. An
-- event whose lease has expired is dead-lettered immediately. Any other is only flagged and keeps its lease until its
-- handler stops, so that no later event with its key starts in the meantime.
--
-- "given up by hand" must match ledger.ReasonGivenUp and its other copies in SQL, Lua and Go.
--
-- Locks: the caller has locked the cursor; this function locks the leases by ascending sequence.
CREATE OR REPLACE FUNCTION {give_up_leases}(progress {cursors}, now bigint, ranges int8multirange) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    selected bigint[];
    expired  bigint[];
    dead     {queued}[];
    flagged  bigint;
BEGIN
    SELECT array_agg(lease.sequence), array_agg(lease.sequence) FILTER (WHERE lease.expires <= now) INTO selected, expired
    FROM {leases_in}(progress) lease WHERE ranges @> lease.sequence;
    -- One statement locks both kinds, because the DELETE and the UPDATE together would not lock in ascending order.
    PERFORM FROM {in_flight} lease
    WHERE lease.sequence = ANY (selected) AND lease.group_id = progress.group_id AND lease.partition = progress.partition FOR UPDATE;
    WITH ended AS (
        DELETE FROM {in_flight} lease WHERE lease.sequence = ANY (expired) AND lease.group_id = progress.group_id AND lease.partition = progress.partition
        RETURNING lease.*
    )
    SELECT array_agg({queued_row}(progress, ended.sequence, ended.lane, attempts => ended.attempts, is_given_up => true, reason => 'given up by hand'))
    INTO dead FROM ended;
    PERFORM {add_dead_letters}(now, dead);
    UPDATE {in_flight} lease SET is_given_up = true
    WHERE lease.sequence = ANY (selected) AND lease.group_id = progress.group_id AND lease.partition = progress.partition AND NOT lease.is_given_up;
    GET DIAGNOSTICS flagged = ROW_COUNT;
    RETURN flagged + coalesce(cardinality(dead), 0);
END $$;
