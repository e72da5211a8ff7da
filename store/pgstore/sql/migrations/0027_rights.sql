-- Searches get columns and indexes with which they skip dead rows. And a role without rights gets neither error texts
-- nor counts from a function.

-- The lane of the lease; see leases_in_lane.
ALTER TABLE {renewals} ADD COLUMN lane bigint;

-- See update_queues. The defaults are below each sequence and each due time.
ALTER TABLE {queues} ADD COLUMN version bigint NOT NULL DEFAULT 0, ADD first_undelayed bigint DEFAULT 0, ADD first_due bigint DEFAULT 1;

CREATE INDEX {=renewals_expires} ON {renewals} (group_id, partition, expires) WHERE expires >= 0;
CREATE INDEX {=renewals_lane} ON {renewals} (lane, expires) WHERE lane >= 0;

ALTER FUNCTION {open_events} SECURITY INVOKER;
ALTER FUNCTION {count_open} SECURITY INVOKER;

CREATE OR REPLACE FUNCTION {count_for_view}(of_group bigint, in_partition integer, token bigint, config jsonb, now bigint)
RETURNS TABLE (
    cursor bigint, lowest bigint, in_flight bigint, retrying bigint, behind bigint, waiting_for_time bigint,
    waiting_for_key bigint, estimated boolean)
LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 1 SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF EXISTS (SELECT FROM {ledgers} l WHERE l.group_id = of_group AND l.partition = in_partition AND l.version = token) THEN
        RETURN QUERY
        SELECT c.cursor, c.lowest, c.in_flight, c.retrying, c.behind, c.waiting_for_time, c.waiting_for_key, c.estimated
        FROM {count_open}(of_group, in_partition, config, now) c;
    END IF;
END $$;

CALL {set_search_path}($n${count_for_view}$n$);

-- As in migration 24, but it reads the open events from their tables.
CREATE OR REPLACE VIEW {leases} AS
SELECT s.name AS stream, g.name AS "group", l.partition, r.from_sequence, r.to_sequence,
       CASE WHEN r.state = 'available' THEN 'retrying'
            WHEN {instant}(r.at_micros) <= clock_timestamp() THEN 'expired'
            ELSE 'in flight' END AS state,
       r.attempt, nullif(r.consumer, '') AS consumer, nullif(r.claim, '') AS claim,
       CASE WHEN r.state = 'leased' THEN {instant}(r.at_micros) END AS expires_at,
       CASE WHEN r.state = 'available' AND r.at_micros > 0 THEN {instant}(r.at_micros) END AS retry_at,
       nullif(r.reason, '') AS last_error
FROM {ledgers} l
JOIN {groups} g ON g.id = l.group_id
JOIN {streams} s ON s.id = g.stream_id
CROSS JOIN LATERAL {split_ledger}(l.ledger) x
CROSS JOIN LATERAL (
    SELECT * FROM {ledger_runs}(x.runs) WHERE NOT g.in_rows
    UNION ALL
    SELECT w.first, w.last, 'available', w.attempt, w.due, '', '', w.reason FROM {waiting} w WHERE w.set_id = x.set_id
    UNION ALL
    SELECT min(o.sequence), max(o.sequence), CASE WHEN o.claim IS NULL THEN 'available' ELSE 'leased' END,
           o.attempts + (o.claim IS NOT NULL)::integer, o.until, lpad(to_hex(o.claim), 16, '0'), o.consumer, o.reason
    FROM (
        SELECT e.*, e.sequence - row_number() OVER (PARTITION BY e.claim, e.attempts, e.until, e.consumer, e.reason ORDER BY e.sequence) AS run
        FROM {cursors} c
        CROSS JOIN LATERAL (
            SELECT f.sequence, f.attempts, f.reason, f.consumer, f.claim, coalesce((
                SELECT n.expires FROM {renewals} n
                WHERE n.group_id = f.group_id AND n.partition = f.partition AND n.sequence = f.sequence AND n.claim = f.claim
            ), f.expires) AS until
            FROM {in_flight} f
            WHERE f.group_id = c.group_id AND f.partition = c.partition AND f.expires >= 0 AND f.expires >= c.expiry_floor
            UNION ALL
            SELECT f.sequence, f.attempts, f.reason, f.consumer, f.claim, n.expires
            FROM {renewals} n
            JOIN LATERAL (
                SELECT * FROM {in_flight} f WHERE f.sequence = n.sequence AND f.group_id = n.group_id AND f.partition = n.partition LIMIT 1
            ) f ON f.claim = n.claim AND (f.expires >= c.expiry_floor) IS NOT TRUE
            WHERE n.group_id = c.group_id AND n.partition = c.partition AND n.expires >= 0 AND n.expires >= c.sweep_at
            UNION ALL
            SELECT q.sequence, q.attempts, q.reason, '', NULL, q.due FROM {queued} q
            WHERE c.queued_count > 0 AND q.group_id = c.group_id AND q.partition = c.partition AND q.sequence >= c.first_queued
        ) e
        WHERE c.group_id = l.group_id AND c.partition = l.partition
    ) o
    GROUP BY o.claim, o.attempts, o.until, o.consumer, o.reason, o.run
) r;

-- As in migration 25, but it calls count_for_view.
CREATE OR REPLACE VIEW {lag} AS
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
                ELSE n.not_reached + o.undelayed - n.waiting_for_key
           END AS free
) a
WINDOW whole_group AS (PARTITION BY s.name, g.name), so_far AS (PARTITION BY s.name, g.name ORDER BY l.partition);

-- A role that may read the ledgers can still describe groups. In a database from before migration 24, a role that may
-- change them can still seek, replay and discard: these calls also write the group's history, which is in config.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT a.privilege_type, coalesce(r.rolname, 'public') AS role
        FROM pg_class c, aclexplode(c.relacl) a LEFT JOIN pg_roles r ON r.oid = a.grantee
        WHERE c.oid = $n${ledgers}$n$::regclass
    LOOP
        CONTINUE WHEN given.role IN ('anon', 'authenticated', 'web_anon');
        IF given.privilege_type = 'SELECT' THEN
            EXECUTE format('GRANT SELECT ON %s TO %I', $n${cursors}, {in_flight}, {renewals}, {queued}, {queues}$n$, given.role);
        ELSIF given.privilege_type = 'UPDATE' AND EXISTS (SELECT FROM {use_ledgers})
              AND NOT has_table_privilege(given.role, $n${groups}$n$, 'UPDATE') THEN
            EXECUTE format('GRANT UPDATE (config) ON %s TO %I', $n${groups}$n$, given.role);
        END IF;
    END LOOP;
END $$;

INSERT INTO {migrations} (version) VALUES (-27);
