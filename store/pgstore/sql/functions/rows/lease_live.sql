-- lease_live is a shortcut for the usual fetch of a group that keeps up: a few events are new, and nothing else is to
-- do. It has the effect of lease_in_partition, and leaves nothing over. If anything is unusual, such as a busy key or
-- a gap in the log, it changes nothing and returns nulls. So a new rule needs only a condition here that excludes it.
--
-- PL/pgSQL prepares each expression anew in each transaction. For one event, that costs more than the reads and writes.
--
-- Locks: the caller has locked the cursor.
CREATE OR REPLACE FUNCTION {lease_live}(
    progress {cursors}, log_end bigint, request {fetch_request}, wanted integer, OUT leased integer, OUT skipped bigint)
LANGUAGE plpgsql AS $$
BEGIN
    IF progress.queued_count > 0 OR log_end - progress.cursor NOT BETWEEN 1 AND least(wanted, 16)
       OR {needs_sweep}(progress, request.now) OR {needs_reorder}(progress, request.ordering)
       OR request.for_suspect OR {has_rate_limits}(request) OR request.ordering = 'partition'
       OR request.max_per_key IS NOT NULL OR request.conditions IS NOT NULL THEN
        RETURN;
    END IF;
    IF log_end / 16 > progress.cursor / 16 THEN -- once in 16 events; see raise_marks
        progress.expiry_floor := {find_expiry_floor}(progress);
    END IF;
    -- Page has the events that need no special care. It must have each new sequence, or the cursor stays. For the
    -- conditions on lanes, see leases_in_lane, and for those on the cursor save_cursor.
    WITH page AS MATERIALIZED (
        SELECT event.sequence, key.lane, request.types IS NULL OR event.type = ANY (request.types) AS is_selected
        FROM {events} event
        CROSS JOIN LATERAL (SELECT {lane_of}(progress.group_id, progress.partition, event.key) AS lane OFFSET 0) key
        WHERE event.stream_id = request.stream_id AND event.partition = progress.partition
          AND event.sequence > progress.cursor AND event.sequence <= log_end AND event.payload IS NOT NULL
          AND (NOT progress.has_key_order OR event.type <> ALL (request.types) OR coalesce(
              (SELECT false FROM {in_flight} lease WHERE lease.lane = key.lane AND lease.lane >= 0 AND lease.expires >= progress.expiry_floor LIMIT 1),
              (SELECT false FROM {renewals} renewal WHERE renewal.lane = key.lane AND renewal.lane >= 0 AND renewal.expires >= progress.sweep_at LIMIT 1),
              true))
        ORDER BY event.sequence
    ), moved AS (
        UPDATE {cursors}
        SET cursor = log_end, expiry_floor = least(progress.expiry_floor, request.expires), sweep_at = least(sweep_at, request.expires)
        FROM (SELECT count(*) AS events, count(*) FILTER (WHERE is_selected) AS selected FROM page) counted,
             {find_partition}(request.stream_id, progress.partition) log
        WHERE counted.events = log_end - progress.cursor AND log.first_sequence <= progress.cursor + 1 AND log.last_sequence = log_end
          AND group_id + 0 = progress.group_id AND partition + 0 = progress.partition AND ctid = (
              SELECT stored.ctid FROM {cursors} stored
              WHERE stored.group_id = progress.group_id AND stored.partition BETWEEN progress.partition AND progress.partition
              ORDER BY stored.partition DESC LIMIT 1)
        RETURNING counted.*
    ), inserted AS (
        INSERT INTO {in_flight} (group_id, partition, sequence, lane, claim, consumer, expires, run_end)
        SELECT progress.group_id, progress.partition, sequence, lane, request.claim, request.consumer, request.expires, sequence
        FROM page WHERE is_selected AND EXISTS (SELECT FROM moved)
    )
    SELECT selected, events - selected INTO leased, skipped FROM moved;
END $$;
