-- If many events wait for a time or behind their key, they leave the ledger for rows. Package waiting explains the columns.

CREATE TABLE {waiting} (
    set_id    bigint  NOT NULL,
    group_id  bigint  NOT NULL,
    first     bigint  NOT NULL,
    last      bigint  NOT NULL,
    lane      bigint  NOT NULL,
    rank      bigint  NOT NULL,
    turn      bigint  NOT NULL,
    due       bigint  NOT NULL,
    partition integer NOT NULL,
    attempt   integer NOT NULL,
    reason    text    NOT NULL,
    PRIMARY KEY (set_id, last)
) WITH (autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 500);

-- The first condition is always true. It keeps other searches from using this index, even with wrong statistics.
CREATE INDEX {=waiting_lanes} ON {waiting} (set_id, lane, rank, last) WHERE rank >= 0;
CREATE INDEX {=waiting_heads} ON {waiting} (set_id, turn, last) WHERE turn > 0;

-- Each role may do with the new table what it may do with the dead letters.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT a.privilege_type, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid = $n${rejected}$n$::regclass
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', given.privilege_type, $n${waiting}$n$, given.role);
    END LOOP;
END $$;

-- split_ledger returns the set of a ledger's rows, the number of their events, and the rest of the ledger for ledger_runs. That function still
-- refuses a whole ledger with rows, so an older release cannot overlook them.
CREATE FUNCTION {split_ledger}(ledger bytea, OUT set_id bigint, OUT events bigint, OUT runs bytea) LANGUAGE plpgsql IMMUTABLE STRICT AS $$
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

-- waiting_rows returns the first rows of a set that end at a sequence or later.
CREATE FUNCTION {waiting_rows}(of_set bigint, start bigint, most bigint) RETURNS SETOF {waiting} LANGUAGE plpgsql STABLE STRICT ROWS 10
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY SELECT * FROM {waiting} w WHERE w.set_id = of_set AND w.last >= start ORDER BY w.last LIMIT most;
END $$;

-- waiting_heads returns the first rows of those lanes whose turn is next.
CREATE FUNCTION {waiting_heads}(of_set bigint, start bigint, most bigint) RETURNS SETOF {waiting} LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY SELECT * FROM {waiting} w WHERE w.set_id = of_set AND w.turn > 0 AND w.turn >= start ORDER BY w.turn, w.last LIMIT most;
END $$;

-- waiting_in_lanes returns the first rows of each lane.
CREATE FUNCTION {waiting_in_lanes}(of_set bigint, lanes bigint[], most bigint) RETURNS SETOF {waiting} LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY
    SELECT w.* FROM unnest(lanes) AS n
    CROSS JOIN LATERAL (SELECT * FROM {waiting} w WHERE w.set_id = of_set AND w.lane = n AND w.rank >= 0 ORDER BY w.rank, w.last LIMIT most) w;
END $$;

-- change_waiting removes and adds rows, if the ledger has got this version.
CREATE FUNCTION {change_waiting}(
    of_group bigint, in_partition integer, with_version bigint, of_set bigint, removed bigint[],
    firsts bigint[], lasts bigint[], lanes bigint[], ranks bigint[], turns bigint[], dues bigint[], attempts integer[], reasons text[]
) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    IF with_version = (SELECT l.version FROM {ledgers} l
                       WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1) THEN
        DELETE FROM {waiting} WHERE ctid = ANY (ARRAY(
            SELECT (SELECT w.ctid FROM {waiting} w WHERE w.set_id = of_set AND w.last = n) FROM unnest(removed) AS n));
        INSERT INTO {waiting} (set_id, group_id, partition, first, last, lane, rank, turn, due, attempt, reason)
        SELECT of_set, of_group, in_partition, a.* FROM unnest(firsts, lasts, lanes, ranks, turns, dues, attempts, reasons) a;
    END IF;
END $$;

-- check_acked makes a commit fail if a lease was taken away after ack_events. Until the commit is complete, the lock keeps others from
-- taking leases away. It does not keep out other commits.
CREATE OR REPLACE FUNCTION {check_acked}() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(TG_RELID::integer, NEW.group_id::integer);
    IF NEW.taken = (SELECT l.taken FROM {ledgers} l
                    WHERE l.group_id = NEW.group_id AND l.partition BETWEEN NEW.partition AND NEW.partition ORDER BY l.partition DESC LIMIT 1) THEN
        RETURN NULL; -- this is the usual case, so PostgreSQL seldom has to plan and run what follows
    END IF;
    IF NOT EXISTS (
        SELECT FROM {ledgers} l
        CROSS JOIN LATERAL {ledger_runs}(({split_ledger}(l.ledger)).runs) r
        WHERE l.group_id = NEW.group_id AND l.partition = NEW.partition
          AND NEW.sequence BETWEEN r.from_sequence AND r.to_sequence AND r.claim = lpad(to_hex(NEW.claim), 16, '0')
    ) THEN
        RAISE EXCEPTION 'the lease of event % in partition % was lost before the commit', NEW.sequence, NEW.partition
        USING ERRCODE = 'serialization_failure', HINT = 'Return the error from the handler. The event is delivered again.';
    END IF;
    RETURN NULL;
END $$;

-- The events that a group has had and not finished, in ranges.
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
    SELECT * FROM {ledger_runs}(x.runs)
    UNION ALL
    SELECT w.first, w.last, 'available', w.attempt, w.due, '', '', w.reason FROM {waiting} w WHERE w.set_id = x.set_id
) r;

-- The progress of each group in each partition. If a group has not come to events that were removed, it will skip them. Pending events count
-- as unfinished, although they have no sequence yet.
CREATE OR REPLACE VIEW {lag} AS
SELECT s.name AS stream, g.name AS "group", l.partition, f.frontier, p.high AS last,
       greatest(p.high - f.frontier, 0) + coalesce(w.events, 0) AS lag,
       greatest(p.high - greatest(l.cursor, p.first - 1), 0) + r.in_flight + r.retrying + coalesce(w.events, 0) AS unfinished,
       r.in_flight, r.retrying, coalesce(e.ts, w.oldest) AS oldest_unfinished
FROM {ledgers} l
JOIN {groups} g ON g.id = l.group_id
JOIN {streams} s ON s.id = g.stream_id
JOIN {partitions} p ON p.stream_id = g.stream_id AND p.partition = l.partition
CROSS JOIN LATERAL (SELECT CASE WHEN l.frontier = l.cursor THEN greatest(l.frontier, p.first - 1) ELSE l.frontier END AS frontier) f
LEFT JOIN {events} e ON e.stream_id = g.stream_id AND e.partition = l.partition AND e.sequence = f.frontier + 1
LEFT JOIN (
    SELECT w.stream_id, w.partition, count(*) AS events, min(w.ts) AS oldest FROM {pending} w GROUP BY w.stream_id, w.partition
) w ON w.stream_id = g.stream_id AND w.partition = l.partition
CROSS JOIN LATERAL {split_ledger}(l.ledger) x
CROSS JOIN LATERAL (
    SELECT coalesce(sum(events) FILTER (WHERE in_flight), 0)::bigint AS in_flight,
           coalesce(sum(events) FILTER (WHERE NOT in_flight), 0)::bigint + x.events AS retrying
    FROM (
        SELECT d.to_sequence - d.from_sequence + 1 AS events,
               d.state = 'leased' AND {instant}(d.at_micros) > clock_timestamp() AS in_flight
        FROM {ledger_runs}(x.runs) d
    ) ranges
) r;

CALL {set_search_path}(
    $n${split_ledger}$n$, $n${waiting_rows}$n$, $n${waiting_heads}$n$, $n${waiting_in_lanes}$n$, $n${change_waiting}$n$, $n${check_acked}$n$);

INSERT INTO {migrations} (version) VALUES (-14);
