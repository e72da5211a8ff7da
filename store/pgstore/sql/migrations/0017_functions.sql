-- Handlers commit at every isolation level, and also while events wait in rows. No function finds a row by its ctid alone.
-- SQL can cancel scheduled events, count due events, and append without a notification.
-- The folder "functions" has the present text of each function, with its comment.

-- Calls that change a ledger use the notes next, so the locks come in this order. LOCK alone would need a transaction block.
DO $$ BEGIN
    LOCK TABLE {ledgers} IN EXCLUSIVE MODE;
END $$;

-- The leases that a ledger had after the last change of its counter taken. One more row has the sequence 0, and the counter as its claim.
CREATE TABLE {survivors} (
    group_id  bigint  NOT NULL,
    sequence  bigint  NOT NULL,
    claim     bigint  NOT NULL,
    partition integer NOT NULL,
    PRIMARY KEY (group_id, partition, sequence, claim)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500, autovacuum_vacuum_cost_delay = 0);

INSERT INTO {survivors} (group_id, partition, sequence, claim) SELECT l.group_id, l.partition, 0, l.taken FROM {ledgers} l;

-- Each role may do with the new table what it may do with the ledgers or the notes.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT a.privilege_type, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid IN ($n${ledgers}$n$::regclass, $n${acked}$n$::regclass)
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', given.privilege_type, $n${survivors}$n$, given.role);
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION {reset_survivors}() RETURNS trigger LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    DELETE FROM {survivors} s WHERE s.group_id = coalesce(NEW.group_id, OLD.group_id) AND s.partition = coalesce(NEW.partition, OLD.partition);
    IF TG_OP <> 'DELETE' THEN
        INSERT INTO {survivors} (group_id, partition, sequence, claim) VALUES (NEW.group_id, NEW.partition, 0, NEW.taken);
    END IF;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${reset_survivors}$n$);

CREATE TRIGGER {=reset_survivors} AFTER INSERT OR DELETE OR UPDATE OF taken ON {ledgers} FOR EACH ROW EXECUTE FUNCTION {reset_survivors}();

CREATE OR REPLACE FUNCTION {take_with_note}() RETURNS trigger LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    UPDATE {ledgers} l SET taken = l.taken + 1 WHERE l.group_id = OLD.group_id AND l.partition = OLD.partition;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${take_with_note}$n$);

CREATE TRIGGER {=take_with_note} AFTER DELETE ON {acked}
FOR EACH ROW WHEN (OLD.taken < -1 AND current_setting('rheo.knows_survivors', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION {take_with_note}();

CREATE OR REPLACE FUNCTION {has_survivor}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO {survivors} (group_id, partition, sequence, claim) VALUES (of_group, in_partition, with_sequence, with_claim);
    RAISE no_data_found; -- takes the row back
EXCEPTION
    WHEN unique_violation THEN RETURN true;
    WHEN no_data_found THEN RETURN false;
END $$;

CALL {set_search_path}($n${has_survivor}$n$);

CREATE OR REPLACE FUNCTION {is_untaken}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    seen bigint;
BEGIN
    SELECT l.taken INTO seen FROM {ledgers} l
    WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    RETURN {has_survivor}(of_group, in_partition, 0, seen) OR {has_survivor}(of_group, in_partition, with_sequence, with_claim);
END $$;

CALL {set_search_path}($n${is_untaken}$n$);

CREATE OR REPLACE FUNCTION {has_lease}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    seen {ledgers};
BEGIN
    SELECT * INTO seen FROM {ledgers} l
    WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    IF seen.leases @> (((seen.version # with_claim) >> 2) + with_sequence) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (
        SELECT FROM {ledger_runs}(({split_ledger}(seen.ledger)).runs) r
        WHERE with_sequence BETWEEN r.from_sequence AND r.to_sequence AND r.claim = lpad(to_hex(with_claim), 16, '0'));
END $$;

CALL {set_search_path}($n${has_lease}$n$);

CREATE OR REPLACE FUNCTION {may_have_note}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    IF current_setting('transaction_isolation') = 'serializable' THEN
        RETURN true;
    END IF;
    RETURN EXISTS (
        SELECT FROM {acked} a WHERE a.group_id = of_group AND a.partition = in_partition AND a.sequence = with_sequence AND a.claim = with_claim);
END $$;

CALL {set_search_path}($n${may_have_note}$n$);

CREATE OR REPLACE FUNCTION {is_early}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint, after_sequence bigint)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    leases int8multirange;
    base   bigint;
BEGIN
    IF {may_have_note}(of_group, in_partition, after_sequence, with_claim) THEN
        RETURN false;
    END IF;
    SELECT l.leases, (l.version # with_claim) >> 2 INTO leases, base FROM {ledgers} l
    WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    IF leases @> (base + with_sequence) THEN -- the column is up to date, so the ledger need not be decoded; see has_lease
        RETURN leases @> (base + after_sequence);
    END IF;
    RETURN {has_lease}(of_group, in_partition, after_sequence, with_claim);
END $$;

CALL {set_search_path}($n${is_early}$n$);

CREATE OR REPLACE FUNCTION {note_in_snapshot}(of_group bigint, events jsonb) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM jsonb_to_recordset(events) AS e(partition integer, sequence bigint, claim bigint)
               WHERE NOT {is_untaken}(of_group, e.partition, e.sequence, e.claim)) THEN
        RETURN false;
    END IF;
    INSERT INTO {acked} (group_id, partition, sequence, claim, taken) -- waits for a transaction that has noted the same event
    SELECT DISTINCT of_group, e.partition, e.sequence, e.claim, -3
    FROM jsonb_to_recordset(events) AS e(partition integer, sequence bigint, claim bigint)
    ORDER BY e.partition, e.sequence;
    RETURN true;
EXCEPTION WHEN unique_violation THEN
    RETURN false;
END $$;

CALL {set_search_path}($n${note_in_snapshot}$n$);

CREATE OR REPLACE FUNCTION {ack_event}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint) RETURNS bytea LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    result bytea;
BEGIN
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        PERFORM WHERE {note_in_snapshot}(
            of_group, jsonb_build_array(jsonb_build_object('partition', in_partition, 'sequence', with_sequence, 'claim', with_claim)));
    ELSE
        INSERT INTO {acked} (group_id, partition, sequence, claim, taken)
        SELECT of_group, in_partition, with_sequence, with_claim, l.taken FROM {ledgers} l
        WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1
        ON CONFLICT DO NOTHING;
    END IF;
    IF FOUND THEN
        SELECT int8send(l.cursor) || l.ledger INTO result FROM {ledgers} l
        WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    END IF;
    RETURN result;
END $$;

CALL {set_search_path}($n${ack_event}$n$);

CREATE OR REPLACE FUNCTION {ack_events}(of_stream text, of_group text, events jsonb) RETURNS json LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    of_id    bigint;
    wanted   integer[] := ARRAY(SELECT DISTINCT e.partition FROM jsonb_to_recordset(events) AS e(partition integer));
    repeated json;
BEGIN
    SELECT g.id INTO of_id FROM {streams} s JOIN {groups} g ON g.stream_id = s.id WHERE s.name = of_stream AND g.name = of_group;
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        IF NOT {note_in_snapshot}(of_id, events) THEN
            repeated := events; -- so the caller finds that their leases have ended
        END IF;
    ELSE
        WITH added AS (
            INSERT INTO {acked} (group_id, partition, sequence, claim, taken)
            SELECT l.group_id, l.partition, e.sequence, e.claim, l.taken
            FROM jsonb_to_recordset(events) AS e(partition integer, sequence bigint, claim bigint)
            JOIN {ledgers} l ON l.group_id = of_id AND l.partition = e.partition
            ORDER BY e.partition, e.sequence
            ON CONFLICT DO NOTHING -- waits for a transaction that has noted the same event
            RETURNING partition, sequence, claim
        )
        SELECT json_agg(e) INTO repeated
        FROM jsonb_to_recordset(events) AS e(partition integer, sequence bigint, claim bigint)
        WHERE (e.partition, e.sequence, e.claim) NOT IN (SELECT a.partition, a.sequence, a.claim FROM added a);
    END IF;
    RETURN json_build_object('repeated', repeated, 'ledgers', (
        SELECT json_agg(json_build_object('partition', l.partition, 'cursor', l.cursor, 'ledger', encode(l.ledger, 'base64')))
        FROM {ledgers} l WHERE l.group_id = of_id AND l.partition = ANY (wanted)));
END $$;

CALL {set_search_path}($n${ack_events}$n$);

DO $do$
DECLARE
    ledgers    text := (pg_identify_object('pg_class'::regclass, $n${ledgers}$n$::regclass, 0)).identity;
    acked      text := (pg_identify_object('pg_class'::regclass, $n${acked}$n$::regclass, 0)).identity;
    has_lease  text := regexp_replace((pg_identify_object('pg_proc'::regclass, $n${has_lease}$n$::regproc, 0)).identity, '[(][^(]*$', '');
    is_untaken text := regexp_replace((pg_identify_object('pg_proc'::regclass, $n${is_untaken}$n$::regproc, 0)).identity, '[(][^(]*$', '');
BEGIN
EXECUTE $name$CREATE OR REPLACE FUNCTION {check_acked}()$name$ || format($body$ RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    IF NEW.taken < 0 AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        IF NEW.taken = -1 THEN -- the trigger take_with_note does not protect this note, so the ledger must not have changed at all
            PERFORM FROM %1$s l WHERE l.group_id = NEW.group_id AND l.partition = NEW.partition FOR UPDATE;
        END IF;
        PERFORM pg_advisory_xact_lock_shared($n$%2$s$n$::regclass::integer, NEW.group_id::integer);
        IF %4$s(NEW.group_id, NEW.partition, NEW.sequence, NEW.claim)
           AND (NEW.taken = -3 OR %3$s(NEW.group_id, NEW.partition, NEW.sequence, NEW.claim)) THEN
            RETURN NULL;
        END IF;
    ELSE
        PERFORM pg_advisory_xact_lock_shared($n$%2$s$n$::regclass::integer, NEW.group_id::integer);
        IF (SELECT l.taken = NEW.taken OR l.leases @> (((l.version # NEW.claim) >> 2) + NEW.sequence) FROM %1$s l
            WHERE l.group_id = NEW.group_id AND l.partition BETWEEN NEW.partition AND NEW.partition ORDER BY l.partition DESC LIMIT 1) THEN
            RETURN NULL; -- this is the usual case, so PostgreSQL seldom has to plan and run what follows
        END IF;
        IF %3$s(NEW.group_id, NEW.partition, NEW.sequence, NEW.claim) THEN
            RETURN NULL;
        END IF;
    END IF;
    RAISE EXCEPTION 'the lease of event %% in partition %% was lost before the commit', NEW.sequence, NEW.partition
    USING ERRCODE = 'serialization_failure', CONSTRAINT = TG_NAME, HINT = 'Return the error from the handler. The event is delivered again.';
END $$ $body$, ledgers, acked, has_lease, is_untaken);
END $do$;

CREATE OR REPLACE FUNCTION {move_pending}(
    of_stream bigint, waits boolean, max_events integer, max_bytes integer, OUT last_serial bigint, OUT newest_serial bigint, OUT dropped json
) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    mark      {moved};
    locations tid[];
    serials   bigint[];
    touched   integer[];
    is_cut    boolean;
    highs     bigint[];
    indexed   bigint;
    added     record;
    missing   integer;
BEGIN
    IF waits THEN
        PERFORM pg_advisory_xact_lock($n${pending}$n$::regclass::integer, of_stream::integer);
    ELSIF NOT pg_try_advisory_xact_lock($n${pending}$n$::regclass::integer, of_stream::integer) THEN
        RETURN;
    END IF;
    SELECT * INTO mark FROM {moved} m WHERE m.stream_id = of_stream ORDER BY m.candidate DESC LIMIT 1;
    SELECT array_agg(w.ctid) FILTER (WHERE w.fits), array_agg(w.serial) FILTER (WHERE w.fits),
           array_agg(DISTINCT w.partition ORDER BY w.partition) FILTER (WHERE w.fits),
           coalesce(max(w.serial) FILTER (WHERE w.fits), 0), count(*) = max_events OR NOT bool_and(w.fits)
    INTO locations, serials, touched, last_serial, is_cut
    FROM (
        SELECT w.*, sum(w.bytes) OVER (ORDER BY w.serial ROWS UNBOUNDED PRECEDING) - w.bytes < max_bytes AS fits
        FROM (
            SELECT w.ctid, w.partition, w.serial, pg_column_size(w.payload) + coalesce(pg_column_size(w.metadata), 0) AS bytes
            FROM {pending} w WHERE w.stream_id = of_stream AND w.serial > coalesce(mark.through, 0) ORDER BY w.serial LIMIT max_events
        ) w
    ) w;
    newest_serial := last_serial;
    IF locations IS NULL THEN
        RETURN;
    END IF;
    IF is_cut THEN
        SELECT w.serial INTO newest_serial FROM {pending} w WHERE w.stream_id = of_stream ORDER BY w.serial DESC LIMIT 1;
    END IF;
    IF last_serial >= coalesce(mark.candidate, 0) + 16 THEN
        PERFORM {raise_moved}(of_stream, mark, last_serial, cardinality(locations));
    END IF;
    -- An append locks the partitions in the same order. The next statement sees all that it has added.
    SELECT array_agg(p.high), max(p.indexed_stream) INTO highs, indexed
    FROM (SELECT * FROM {partitions} p WHERE p.stream_id = of_stream AND p.partition = ANY (touched) ORDER BY p.partition FOR UPDATE) p;
    IF highs IS NULL THEN -- the stream was deleted
        last_serial := 0;
        newest_serial := 0;
        RETURN;
    END IF;
    missing := cardinality(locations);
    FOR added IN
        WITH inserted AS (
            INSERT INTO {events} (stream_id, sequence, ts, partition, id, key, type, metadata, payload, indexed_stream)
            SELECT of_stream, highs[array_position(touched, f.partition)] + row_number() OVER (PARTITION BY f.partition ORDER BY f.serial),
                   f.ts, f.partition, f.id, f.key, f.type, f.metadata, f.payload, indexed
            FROM (SELECT DISTINCT ON (w.partition, w.id) w.* FROM {pending} w
                  WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND w.serial + 0 = ANY (serials)
                  ORDER BY w.partition, w.id, w.serial) f
            WHERE (SELECT e.id FROM {events} e
                   WHERE e.stream_id = of_stream AND e.partition = f.partition AND e.id BETWEEN f.id AND f.id ORDER BY e.id LIMIT 1) IS NULL
            RETURNING partition
        )
        SELECT i.partition, count(*) AS events FROM inserted i GROUP BY i.partition
    LOOP
        UPDATE {partitions} p SET high = p.high + added.events WHERE p.stream_id = of_stream AND p.partition = added.partition;
        missing := missing - added.events;
    END LOOP;
    IF missing > 0 THEN
        SELECT json_agg(json_build_object('partition', w.partition, 'id', w.id, 'type', w.type) ORDER BY w.serial) INTO dropped
        FROM {pending} w
        WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND w.serial + 0 = ANY (serials)
          AND {has_conflict}(of_stream, w.partition, w.id, w.key, w.type, w.payload);
    END IF;
    DELETE FROM {pending} w WHERE w.ctid = ANY (locations) AND w.stream_id + 0 = of_stream AND w.serial + 0 = ANY (serials);
END $$;

CALL {set_search_path}($n${move_pending}$n$);

CREATE OR REPLACE FUNCTION {change_waiting}(
    of_group bigint, in_partition integer, with_version bigint, of_set bigint, removed bigint[],
    firsts bigint[], lasts bigint[], lanes bigint[], ranks bigint[], turns bigint[], dues bigint[], attempts integer[], reasons text[]
) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    IF with_version = (SELECT l.version FROM {ledgers} l
                       WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1) THEN
        DELETE FROM {waiting} d
        WHERE d.ctid = ANY (ARRAY(SELECT (SELECT w.ctid FROM {waiting} w WHERE w.set_id = of_set AND w.last = n) FROM unnest(removed) AS n))
          AND d.set_id + 0 = of_set AND d.last + 0 = ANY (removed); -- see move_pending
        INSERT INTO {waiting} (set_id, group_id, partition, first, last, lane, rank, turn, due, attempt, reason)
        SELECT of_set, of_group, in_partition, a.* FROM unnest(firsts, lasts, lanes, ranks, turns, dues, attempts, reasons) a;
    END IF;
END $$;

CALL {set_search_path}($n${change_waiting}$n$);

CREATE OR REPLACE FUNCTION {may_notify}() RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT coalesce(nullif(current_setting('rheo.notify', true), '')::boolean, true)
$$;

CREATE OR REPLACE FUNCTION {find_repeated}(
    of_stream bigint, with_key text, with_name text, with_id text, with_due timestamptz, with_type text, with_metadata jsonb, with_payload jsonb
) RETURNS text LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    IF current_setting('transaction_isolation') = 'serializable' THEN
        RETURN NULL;
    END IF;
    RETURN (
        SELECT w.id FROM {scheduled} w
        WHERE w.stream_id = of_stream AND w.key = with_key AND w.name = with_name AND w.xmin = xid(pg_current_xact_id_if_assigned())
          AND w.id = coalesce(with_id, w.version) AND w.ts IS NULL
          AND (w.due, w.type, w.metadata, w.payload::text) IS NOT DISTINCT FROM (with_due, with_type, with_metadata, with_payload::text));
END $$;

CALL {set_search_path}($n${find_repeated}$n$);

CREATE OR REPLACE FUNCTION {append}(
    stream text, type text DEFAULT NULL, key text DEFAULT NULL, payload jsonb DEFAULT NULL, id text DEFAULT NULL, metadata jsonb DEFAULT NULL,
    at timestamptz DEFAULT '-infinity', name text DEFAULT NULL
) RETURNS text LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    called       constant timestamptz := clock_timestamp();
    micros       constant bigint := extract(epoch FROM called) * 1000000;
    is_new       constant boolean := coalesce(id, '') = '';
    is_later     constant boolean := at IS DISTINCT FROM '-infinity' OR name IS NOT NULL;
    failure      constant text := format('rheo: append to stream "%s": ', stream);
    problem      text;
    target       record;
    in_partition integer;
    notified     text;
    version      text;
    given        jsonb;
    repeated     text;
BEGIN
    IF is_new OR is_later THEN -- a UUIDv7 with twelve bits for the time within the millisecond
        version := encode(overlay(uuid_send(gen_random_uuid()) PLACING int8send((micros / 1000 << 16) + 28672 + micros % 1000 * 4096 / 1000) FROM 1), 'hex')::uuid;
        id := CASE WHEN is_new THEN version ELSE id END;
    END IF;
    name := coalesce(nullif(name, ''), id);
    key := coalesce(key, '');
    type := coalesce(type, '');
    payload := coalesce(payload, 'null');
    metadata := nullif(nullif(metadata, 'null'), jsonb_build_object());
    problem := coalesce({name_problem}('stream name', coalesce(stream, '')), {event_problem}(id, key, type, metadata, payload), CASE
        WHEN NOT is_later THEN NULL
        WHEN at IS NULL OR at = '-infinity' THEN 'time is missing; set at'
        WHEN at < 'epoch' THEN format('time is %s, must not be before 1970', at)
        WHEN at > called + interval '10 years' THEN format('time is %s, must be at most 10 years ahead', at)
        ELSE {name_problem}('name', name) END);
    IF problem IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = failure || 'invalid: ' || problem;
    END IF;
    SELECT s.id, s.partitions INTO target FROM {streams} s WHERE s.name = stream;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = failure || 'not found: the stream does not exist; create it with EnsureStream';
    END IF;
    in_partition := {partition_of}(convert_to(CASE key WHEN '' THEN name ELSE key END, 'UTF8'), target.partitions);
    IF NOT is_new AND {has_conflict}(target.id, in_partition, id, key, type, payload) THEN
        RAISE unique_violation USING MESSAGE = failure || format(
            'conflict: partition %s has another event with the ID "%s"; give each event an ID of its own', in_partition, id);
    END IF;
    IF is_later THEN
        repeated := {find_repeated}(target.id, key, name, CASE WHEN NOT is_new THEN id END, at, type, metadata, payload);
        IF repeated IS NOT NULL THEN
            RETURN repeated;
        END IF;
        given := jsonb_build_array(jsonb_build_object('due', at, 'partition', in_partition, 'version', version, 'name', name, 'id', id,
            'key', key, 'type', type, 'metadata', metadata, 'payload', payload::text));
        IF is_new OR json_typeof({find_ids}(target.id, given)) = 'null' THEN
            PERFORM {schedule}(target.id, given);
        END IF;
        RETURN id;
    END IF;
    INSERT INTO {pending} (stream_id, ts, partition, id, key, type, metadata, payload, new_id)
    SELECT target.id, called, in_partition, id, key, type, metadata, payload, is_new WHERE pg_current_xact_id() IS NOT NULL;
    -- Transactions that notify commit one after the other. Consumers keep looking for a while after a notification, so a connection sends
    -- at most one in 50ms for each stream.
    notified := 'rheo.notified_' || target.id;
    IF abs(micros - coalesce(nullif(current_setting(notified, true), ''), '0')::bigint) >= 50000 AND {may_notify}() THEN
        PERFORM pg_notify('rheo_' || $n${pending}$n$::regclass::oid, 'p:' || stream), set_config(notified, micros::text, false);
    END IF;
    RETURN id;
END $$;

CALL {set_search_path}($n${append}$n$);

CREATE OR REPLACE FUNCTION {cancel}(stream text, key text DEFAULT NULL, name text DEFAULT NULL) RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    failure constant text := format('rheo: cancel an event of stream "%s": ', stream);
    problem text;
    target  record;
    removed text;
    logged  json;
BEGIN
    key := coalesce(key, '');
    problem := coalesce(
        {name_problem}('stream name', coalesce(stream, '')), {event_problem}(NULL, key, NULL, NULL, NULL), {name_problem}('name', coalesce(name, '')));
    IF problem IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = failure || 'invalid: ' || problem;
    END IF;
    SELECT s.id, s.partitions INTO target FROM {streams} s WHERE s.name = stream;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = failure || 'not found: the stream does not exist; create it with EnsureStream';
    END IF;
    removed := {unschedule}(target.id, jsonb_build_array(jsonb_build_object('key', key, 'name', name, 'version', ''))) ->> 0;
    IF removed IS NULL THEN
        RETURN false;
    END IF;
    -- An event waits and is in the log, too, if it was scheduled again at the moment when it was appended.
    logged := {find_ids}(target.id, jsonb_build_array(jsonb_build_object(
        'id', removed, 'partition', {partition_of}(convert_to(coalesce(nullif(key, ''), name), 'UTF8'), target.partitions))));
    RETURN json_typeof(logged) = 'null';
END $$;

CALL {set_search_path}($n${cancel}$n$);

-- The scheduled events of each stream that are due, and that no process has appended yet.
CREATE VIEW {due} AS
SELECT s.name AS stream, d.events, d.oldest
FROM {streams} s
CROSS JOIN LATERAL (
    SELECT count(*) AS events, min(w.due) AS oldest FROM {scheduled} w
    WHERE w.stream_id = s.id AND w.due > '-infinity' AND w.due <= statement_timestamp()
) d
WHERE s.name IS NOT NULL;

-- Each role that may call append may call cancel, and each that may read the view lag may read the new one.
REVOKE EXECUTE ON FUNCTION {cancel} FROM PUBLIC;
DO $$
DECLARE
    role text;
BEGIN
    FOR role IN
        SELECT a.grantee::regrole::text FROM pg_proc p, aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) a
        WHERE p.oid = $n${append}$n$::regproc AND a.grantee <> 0
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', $n${cancel}$n$, role);
    END LOOP;
    FOR role IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
        FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid = $n${lag}$n$::regclass AND a.privilege_type = 'SELECT'
    LOOP
        EXECUTE format('GRANT SELECT ON %s TO %s', $n${due}$n$, role);
    END LOOP;
END $$;

INSERT INTO {migrations} (version) VALUES (-17);
