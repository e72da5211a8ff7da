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

-- As in migration 27, but the events that are waiting for their key are claimable while the handlers are saturated.
CREATE OR REPLACE VIEW {lag} AS
-- The groups whose handlers are nearly all busy, as in isSaturated of group_counts.go. Heartbeats are the limit records
-- of group 0, with the time of the save as their version. internal/heartbeat/record.go has their format.
WITH saturated AS MATERIALIZED (
    SELECT listed.digest[1] AS digest
    FROM {limits} b
    CROSS JOIN LATERAL (SELECT replace(b.value, E'\\u0000', E'\\u0020')::jsonb AS record OFFSET 0) h -- jsonb rejects NUL
    CROSS JOIN LATERAL unnest(ARRAY(SELECT jsonb_path_query(h.record, '$.groups[*] ? (@.concurrency > 0)'))) entry
    CROSS JOIN LATERAL regexp_matches(entry ->> 'digests', repeat('.', 8), 'g') listed(digest)
    WHERE b.group_id = 0 AND b.version > {store_time}(NULL) - 45000000 AND (h.record ->> 'uptime')::bigint >= 10000
      AND coalesce((h.record #>> ARRAY['activity', listed.digest[1], 'n', '4'])::bigint, 0) < 3 -- FailedInRow
    GROUP BY listed.digest[1]
    HAVING sum((h.record #>> ARRAY['activity', listed.digest[1], 'd', '5'])::bigint) -- BusyPerSecond
           >= 850000 * sum((entry ->> 'concurrency')::bigint)
)
SELECT s.name AS stream, g.name AS "group", l.partition, f.frontier, p.high AS last,
       greatest(p.high - f.frontier, 0) + coalesce(w.events, 0) AS lag,
       n.not_reached + r.in_flight + r.retrying AS unfinished,
       r.in_flight, r.retrying, coalesce(e.ts, k.ts, w.oldest) AS oldest_unfinished,
       n.not_reached, o.undelayed - n.waiting_for_key AS ready, r.waiting_for_time, n.waiting_for_key, r.estimated,
       -- The first partitions get what the rate and MaxConcurrent leave. A missing limit is NULL, which least ignores.
       greatest(least(a.free, least(nullif(ceil(c.rate), 0), c.max_concurrent - sum(r.in_flight) OVER whole_group)
                              - (sum(a.free) OVER so_far - a.free)), 0)::bigint AS claimable
FROM {ledgers} l
JOIN {groups} g ON g.id = l.group_id
JOIN {streams} s ON s.id = g.stream_id
JOIN {partitions} p ON p.stream_id = g.stream_id AND p.partition = l.partition
CROSS JOIN (SELECT {store_time}(NULL) AS now) t
CROSS JOIN LATERAL (
    SELECT g.config ->> 'ordering' AS ordering,
           coalesce((g.config ->> 'max_per_key')::integer > 0, false) AS has_max_per_key,
           (g.config ->> 'max_concurrent')::integer AS max_concurrent,
           coalesce((g.config -> 'rate' ->> 'events')::numeric * 1e9 / nullif((g.config -> 'rate' ->> 'per')::numeric, 0), 0) AS rate,
           coalesce((g.config -> 'rate_per_key' ->> 'events')::integer > 0, false) AS has_rate_per_key,
           g.config -> 'announced' -> 'key_pause' IS NOT NULL OR coalesce((g.config -> 'announced' ->> 'waits_until')::bigint > t.now, false) AS has_waits
) c
CROSS JOIN LATERAL (
    SELECT o.cursor, coalesce(o.lowest - 1, o.cursor) AS frontier, o.in_flight, o.retrying, o.behind, o.waiting_for_time, o.waiting_for_key, o.estimated
    FROM {count_for_view}(l.group_id, l.partition, l.version, g.config, t.now) o WHERE g.in_rows
    UNION ALL
    SELECT l.cursor, l.frontier, o.in_flight, o.retrying, o.behind, o.waiting_for_time, o.waiting_for_key, o.estimated
    FROM {count_ledger}(l.ledger, t.now) o WHERE NOT g.in_rows
) r
CROSS JOIN LATERAL (SELECT CASE WHEN r.frontier = r.cursor THEN greatest(r.frontier, p.first - 1) ELSE r.frontier END AS frontier) f
LEFT JOIN {events} e ON e.stream_id = g.stream_id AND e.partition = l.partition AND e.sequence = f.frontier + 1
LEFT JOIN {kept} k ON k.stream_id = g.stream_id AND k.partition = l.partition AND k.sequence = f.frontier + 1
LEFT JOIN (
    SELECT w.stream_id, w.partition, count(*) AS events, min(w.ts) AS oldest FROM {pending} w GROUP BY w.stream_id, w.partition
) w ON w.stream_id = g.stream_id AND w.partition = l.partition
CROSS JOIN LATERAL (SELECT r.retrying - r.waiting_for_time AS undelayed, r.in_flight + r.waiting_for_time > 0 AS is_busy) o
CROSS JOIN LATERAL (
    SELECT greatest(p.high - greatest(r.cursor, p.first - 1), 0) + coalesce(w.events, 0) AS not_reached,
           CASE WHEN g.in_rows OR NOT r.estimated THEN r.waiting_for_key
                WHEN o.is_busy AND c.ordering = 'partition' THEN o.undelayed
                WHEN o.is_busy AND c.ordering = 'key' OR r.in_flight > 0 AND c.has_max_per_key THEN least(r.behind, o.undelayed)
                WHEN c.rate <= 0 AND NOT c.has_rate_per_key AND NOT c.has_waits THEN 0
                WHEN c.rate > 0 AND NOT c.has_rate_per_key AND o.undelayed > r.waiting_for_key THEN 0
                ELSE r.waiting_for_key
           END AS waiting_for_key
) n
CROSS JOIN LATERAL (
    SELECT CASE WHEN (g.config ->> 'paused_until')::bigint > t.now THEN 0
                WHEN (SELECT (b.value::jsonb ->> 'throttled_until')::bigint FROM {limits} b WHERE b.group_id = g.id AND b.id = 0) > t.now THEN 0
                WHEN c.ordering = 'partition' AND r.in_flight + r.waiting_for_time + n.waiting_for_key > 0 THEN 0
                WHEN n.waiting_for_key > 0 AND (c.ordering = 'key' OR c.has_max_per_key)
                     AND left(encode(sha256(convert_to(s.name, 'UTF8') || decode('00', 'hex') || convert_to(g.name, 'UTF8')), 'base64'), 8)
                         IN (SELECT digest FROM saturated) THEN n.not_reached + o.undelayed
                ELSE n.not_reached + o.undelayed - n.waiting_for_key
           END AS free
) a
WINDOW whole_group AS (PARTITION BY s.name, g.name), so_far AS (PARTITION BY s.name, g.name ORDER BY l.partition);

INSERT INTO {migrations} (version) VALUES (-31);
