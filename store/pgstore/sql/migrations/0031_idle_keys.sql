-- The backlog of idle keys counts as ready. The files in sql/functions say what these functions do.

CREATE OR REPLACE FUNCTION {count_idle_backlog}(progress {cursors}, slots integer) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
DECLARE
    max_queues      CONSTANT integer := 100;
    events_per_slot CONSTANT integer := 100; -- as in estimateIdleBacklog of redisstore
BEGIN
    RETURN (
        SELECT coalesce(sum(greatest(
            least(sample.event_count * sample.room / slots, greatest(sample.second_longest, events_per_slot * (sample.room - 1)))
            - sample.room, 0)), 0)
        FROM (
            SELECT queue.event_count, slots - leased.events AS room,
                   nth_value(queue.event_count, 2) OVER (
                       ORDER BY queue.event_count DESC ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING) AS second_longest
            FROM (SELECT * FROM {queues_by_turn}(progress, false, progress.first_ready_turn) LIMIT max_queues) queue
            CROSS JOIN LATERAL (SELECT count(*) AS events FROM {leases_in_lane}(progress, queue.lane)) leased
            WHERE queue.lane >= 0 -- count_queued has counted all events without a key
        ) sample
        WHERE sample.room > 0
    );
END $$;

CREATE OR REPLACE FUNCTION {count_open}(of_group bigint, in_partition integer, config jsonb, now bigint)
RETURNS TABLE (
    cursor bigint, missed bigint, lowest bigint, in_flight bigint, retrying bigint, behind bigint, put_off bigint,
    ready bigint, waiting_for_time bigint, waiting_for_key bigint, estimated boolean)
LANGUAGE plpgsql STABLE ROWS 1
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress     {cursors};
    expired      bigint;
    ready_queued bigint := 0;
    slots        integer;
    idle_backlog bigint;
    has_key_rate CONSTANT boolean := coalesce((config -> 'rate_per_key' ->> 'events')::integer > 0, false);
BEGIN
    SELECT * INTO progress FROM {find_cursor}(of_group, in_partition);
    IF NOT FOUND THEN
        RETURN;
    END IF;
    SELECT least(min(lease.sequence), progress.first_queued), count(*) FILTER (WHERE lease.expires > now), count(*) FILTER (WHERE lease.expires <= now)
    INTO lowest, in_flight, expired FROM {leases_in}(progress) lease;
    waiting_for_time := 0;
    estimated := false;
    IF progress.queued_count > 0 THEN
        SELECT * INTO ready_queued, waiting_for_time, estimated FROM {count_queued}(progress, now, (config ->> 'max_per_key')::integer);
        IF config ->> 'ordering' = 'partition' THEN -- all wait for the first, unless that can be leased
            SELECT CASE WHEN in_flight = 0 AND head.due <= now THEN ready_queued ELSE 0 END INTO ready_queued FROM {queued} head
            WHERE head.group_id = of_group AND head.partition = in_partition AND head.sequence = progress.first_queued;
        END IF;
        slots := CASE WHEN progress.has_key_order THEN 1 ELSE (config ->> 'max_per_key')::integer END;
        -- If keys are waiting for their rate, those that look idle will do so, too, as soon as a fetch comes to them.
        IF slots > 0 AND NOT (has_key_rate AND EXISTS (SELECT FROM {queues_by_turn}(progress, true, now))) THEN
            idle_backlog := least({count_idle_backlog}(progress, slots), progress.queued_count - ready_queued - waiting_for_time);
            ready_queued := ready_queued + idle_backlog;
            estimated := estimated OR idle_backlog > 0;
        END IF;
    END IF;
    cursor := progress.cursor;
    missed := progress.missed;
    retrying := progress.queued_count + expired;
    behind := progress.queued_count - progress.failed_count - progress.put_off_count;
    put_off := progress.put_off_count;
    ready := ready_queued + expired;
    waiting_for_key := progress.queued_count - ready_queued - waiting_for_time;
    RETURN NEXT;
END $$;

CALL {set_search_path}($n${count_open}$n$);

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

INSERT INTO {migrations} (version) VALUES (-31);
