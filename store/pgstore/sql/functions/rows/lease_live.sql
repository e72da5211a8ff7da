-- lease_live is the fast path for a group that is keeping up, and may be called only if is_live is true. It has the
-- same effect as lease_in_partition, with leases that last until expiry, and leaves no events behind. If it finds
-- anything unusual, such as a busy key, a gap in the log or a lease that may have expired, it changes nothing and
-- returns nulls.
--
-- It exists because PL/pgSQL prepares every expression again in each transaction, which for a single event costs more
-- than the reads and writes.
--
-- Locks: the caller has locked the cursor.
CREATE OR REPLACE FUNCTION {lease_live}(
    progress {cursors}, log_end bigint, request {fetch_request}, expiry bigint, OUT leased integer, OUT skipped bigint)
LANGUAGE plpgsql AS $$
DECLARE
    lanes bigint[]; -- of the new events that need no special care; null for one that the filter excludes
BEGIN
    IF log_end / 16 > progress.cursor / 16 THEN -- once in 16 events; see raise_marks
        progress.expiry_floor := {find_expiry_floor}(progress);
    END IF;
    lanes := ARRAY(
        SELECT page.lane
        FROM (
            SELECT CASE WHEN request.types IS NULL OR event.type = ANY (request.types)
                        THEN {lane_of}(progress.group_id, progress.partition, event.key) END AS lane
            FROM {events} event
            WHERE event.stream_id = request.stream_id AND event.partition = progress.partition
              AND event.sequence > progress.cursor AND event.sequence <= log_end AND event.payload IS NOT NULL
            ORDER BY event.sequence OFFSET 0
        ) page
        WHERE NOT progress.has_key_order OR coalesce( -- see leases_in_lane
            (SELECT false FROM {in_flight} lease WHERE lease.lane = page.lane AND lease.lane >= 0 AND lease.expires >= progress.expiry_floor LIMIT 1),
            (SELECT false FROM {renewals} renewal WHERE renewal.lane = page.lane AND renewal.lane >= 0 AND renewal.expires >= progress.sweep_at LIMIT 1),
            true));
    IF cardinality(lanes) < log_end - progress.cursor OR {needs_sweep}(progress, request.now) THEN
        RETURN;
    END IF;
    UPDATE {cursors}
    SET cursor = log_end, expiry_floor = least(progress.expiry_floor, expiry), sweep_at = least(sweep_at, expiry)
    WHERE group_id + 0 = progress.group_id AND partition + 0 = progress.partition AND ctid = ( -- see save_cursor
        SELECT stored.ctid FROM {cursors} stored
        WHERE stored.group_id = progress.group_id AND stored.partition BETWEEN progress.partition AND progress.partition
        ORDER BY stored.partition DESC LIMIT 1)
      AND (SELECT log.first_sequence <= progress.cursor + 1 AND log.last_sequence = log_end
           FROM {find_partition}(request.stream_id, progress.partition) log);
    IF FOUND THEN
        INSERT INTO {in_flight} (group_id, partition, sequence, lane, claim, consumer, expires, run_end)
        SELECT progress.group_id, progress.partition, progress.cursor + number, lane, request.claim, request.consumer, expiry, progress.cursor + number
        FROM unnest(lanes) WITH ORDINALITY AS page (lane, number) WHERE lane IS NOT NULL;
        GET DIAGNOSTICS leased = ROW_COUNT;
        skipped := cardinality(lanes) - leased;
    END IF;
END $$;
