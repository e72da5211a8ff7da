-- find_blocked returns the new events that a fetch must queue instead of leasing, because per-key order or a per-key
-- limit blocks them. For example, in an unordered group with a limit of 2 and one lease for Alice, all her new events
-- but the first are blocked. In an ordered group, all of them are blocked if she has older events queued.
--
-- lanes has the hash of each event's key, or a negative number if it has no key.
--
-- Locks: the caller has locked the cursor.
CREATE OR REPLACE FUNCTION {find_blocked}(progress {cursors}, request {fetch_request}, sequences bigint[], lanes bigint[]) RETURNS bigint[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    -- Usually no key is busy, and a much smaller plan shows that. For its conditions, see leases_in_lane.
    IF progress.queued_count = 0 AND request.max_per_key IS NULL THEN
        PERFORM FROM {in_flight} lease WHERE lease.lane = ANY (lanes) AND lease.lane >= 0 AND lease.expires >= progress.expiry_floor
        UNION ALL
        SELECT FROM {renewals} renewal WHERE renewal.lane = ANY (lanes) AND renewal.lane >= 0 AND renewal.expires >= progress.sweep_at
        LIMIT 1;
        IF NOT FOUND THEN
            RETURN '{}';
        END IF;
    END IF;
    RETURN ARRAY(
        SELECT unnest(per_key.sequences[1 + CASE -- how many of the key's events are not blocked
            WHEN progress.has_key_order AND progress.queued_count > 0 AND EXISTS (SELECT FROM {find_queue}(progress, per_key.lane)) THEN 0
            ELSE greatest(allowed.room, 0) END:])
        FROM (
            SELECT event.lane, array_agg(event.sequence ORDER BY event.sequence) AS sequences FROM unnest(sequences, lanes) AS event(sequence, lane)
            WHERE event.lane >= 0 GROUP BY event.lane
        ) per_key
        CROSS JOIN LATERAL {lane_room}(progress, request, per_key.lane, expired_sequences => '{}') allowed);
END $$;
