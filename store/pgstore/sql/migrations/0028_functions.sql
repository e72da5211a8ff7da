-- New and changed functions. Their files in sql/functions say what they do.

CREATE OR REPLACE FUNCTION {ack_event}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint) RETURNS bytea LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    result bytea;
BEGIN
    IF current_setting('session_replication_role') = 'replica' THEN -- the trigger check_acked must fire for the note
        SET LOCAL session_replication_role = origin;
        result := {ack_event}(of_group, in_partition, with_sequence, with_claim);
        SET LOCAL session_replication_role = replica;
        RETURN result;
    END IF;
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
    result   json;
BEGIN
    IF current_setting('session_replication_role') = 'replica' THEN -- the trigger check_acked must fire for the note
        SET LOCAL session_replication_role = origin;
        result := {ack_events}(of_stream, of_group, events);
        SET LOCAL session_replication_role = replica;
        RETURN result;
    END IF;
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

CREATE OR REPLACE FUNCTION {add_cursors}(of_group bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO {cursors} (group_id, partition, cursor, has_key_order)
    SELECT ledger.group_id, ledger.partition, ledger.cursor, (SELECT g.config ->> 'ordering' = 'key' FROM {groups} g WHERE g.id = of_group) IS TRUE
    FROM {ledgers} ledger WHERE ledger.group_id = of_group
    ON CONFLICT DO NOTHING;
END $$;

CALL {set_search_path}($n${add_cursors}$n$);

CREATE OR REPLACE FUNCTION {queues_by_turn}(progress {cursors}, delayed boolean, from_turn bigint, to_turn bigint DEFAULT 9223372036854775807)
RETURNS SETOF {queues} LANGUAGE sql STABLE AS $$
    SELECT * FROM {queues} queue
    WHERE queue.group_id = progress.group_id AND queue.partition = progress.partition AND queue.is_delayed = delayed
      AND queue.turn >= 0 AND queue.turn BETWEEN from_turn AND to_turn
    ORDER BY queue.turn, queue.first_sequence
$$;

CREATE OR REPLACE FUNCTION {due_lanes}(
    progress {cursors}, request {fetch_request}, expired_sequences int8multirange, with_delayed boolean, max_lanes integer)
RETURNS {due_lane}[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(
        SELECT of_kind.lane
        FROM (VALUES (false, progress.first_ready_turn, request.now), -- a null matches no queue
                     (false, CASE WHEN progress.first_ready_turn IS NOT NULL THEN request.now + 1 END, 9223372036854775807),
                     (true, CASE WHEN with_delayed THEN progress.first_delayed_turn END, request.now))
            AS kind(is_delayed, first_turn, last_turn)
        CROSS JOIN LATERAL (
            SELECT ROW(queue.lane, queue.first_sequence, CASE WHEN queue.turn > request.now THEN 0 ELSE queue.turn END, allowed.room)::{due_lane} AS lane
            FROM {queues_by_turn}(progress, kind.is_delayed, kind.first_turn, kind.last_turn) queue
            CROSS JOIN LATERAL {lane_room}(progress, request, queue.lane, expired_sequences) allowed
            WHERE allowed.room > 0 LIMIT max_lanes
        ) of_kind);
END $$;

CREATE OR REPLACE FUNCTION {next_by_lane}(
    progress {cursors}, request {fetch_request}, expired {queued}[], expired_sequences int8multirange, wanted integer, with_delayed boolean)
RETURNS {queued}[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    takes_turns CONSTANT boolean := {is_round_robin}(progress.queued_count, request);
    -- Without round-robin, at most few_events are queued, so this covers all of them.
    max_listed  CONSTANT integer := CASE WHEN takes_turns THEN wanted ELSE greatest(wanted, {few_events}()) END;
    lanes       {due_lane}[] := {due_lanes}(progress, request, expired_sequences, with_delayed, max_lanes => max_listed);
    has_delayed CONSTANT boolean := progress.failed_count + progress.put_off_count > 0;
    coin_flip   CONSTANT boolean := request.claim & 2 = 0; -- fetch_partition uses the lowest bit
    per_lane    integer;
BEGIN
    IF expired IS NOT NULL THEN
        lanes := {add_expired_lanes}(lanes, progress, request, expired, expired_sequences, max_lanes => max_listed);
    END IF;
    IF cardinality(lanes) = 0 THEN
        RETURN '{}';
    END IF;
    per_lane := CASE WHEN takes_turns THEN (wanted - 1) / cardinality(lanes) + 1 ELSE max_listed END; -- the division rounds up
    RETURN ARRAY(
        SELECT candidate.event
        FROM unnest(lanes) AS due_lane(lane, first_queued, turn, room) -- turn is the time since which the lane has waited to be served
        CROSS JOIN LATERAL (SELECT {is_ordered_lane}(progress, due_lane.lane) AS is_ordered) lane
        CROSS JOIN LATERAL (
            SELECT waiting.event, (waiting.event).sequence,
                   row_number() OVER (ORDER BY CASE WHEN takes_turns AND NOT lane.is_ordered THEN waiting.place END, (waiting.event).sequence) AS place_in_lane
            FROM (
                SELECT front AS event, 2 * row_number() OVER (ROWS UNBOUNDED PRECEDING) AS place
                FROM {queue_front}(progress, due_lane.lane, due_lane.first_queued, by_sequence => lane.is_ordered, max_events => per_lane) front
                WHERE lane.is_ordered OR front.due = 0
                UNION ALL
                SELECT retry.event, 2 * row_number() OVER (ROWS UNBOUNDED PRECEDING) + CASE WHEN coin_flip THEN 1 ELSE -1 END
                FROM (
                    SELECT queued AS event FROM {queued} queued -- for the conditions, see queue_front
                    WHERE has_delayed AND NOT lane.is_ordered AND queued.lane = due_lane.lane AND queued.due BETWEEN 1 AND request.now
                      AND queued.group_id + 0 = progress.group_id
                    ORDER BY queued.due, queued.sequence LIMIT per_lane
                ) retry
                UNION ALL
                SELECT lapsed, 0 FROM unnest(expired) lapsed WHERE lapsed.lane = due_lane.lane
            ) waiting
        ) candidate
        WHERE candidate.place_in_lane <= least(per_lane, due_lane.room)
        ORDER BY CASE WHEN takes_turns THEN candidate.place_in_lane END, CASE WHEN takes_turns THEN due_lane.turn END, candidate.sequence);
END $$;

CREATE OR REPLACE FUNCTION {choose_queued}(
    state {fetch_state}, request {fetch_request}, wanted integer, with_delayed boolean,
    OUT leased {queued}[], OUT hidden {queued}[], OUT dead {queued}[], OUT gone {queued}[])
LANGUAGE plpgsql STABLE AS $$
DECLARE
    suspect_strikes CONSTANT integer := 2; -- the index queued_suspects and next_suspects have the same number
    dead_strikes    CONSTANT integer := 10;
    progress        CONSTANT {cursors} := state.progress;
    due_by          CONSTANT bigint := request.now + CASE WHEN request.for_suspect THEN {suspect_delay}() ELSE 0 END;
    -- No key has to wait, and a scan by sequence passes over only few events that are not due.
    is_simple_scan  CONSTANT boolean := NOT {keys_can_block}(progress, request) AND NOT {has_rate_limits}(request)
                                        AND progress.failed_count + progress.put_off_count <= {few_events}();
    candidates      {queued}[];
    candidate       record;
    event           {queued};
    chain           bigint; -- null if the event waits for no other
    blocked_chains  bigint[] := '{}';
    follows_lease   boolean;
BEGIN
    IF request.ordering = 'partition' OR (is_simple_scan AND NOT request.for_suspect) THEN
        -- It asks for spare candidates, because some may not be leased.
        candidates := ARRAY(SELECT listed FROM {next_by_sequence}(progress, request, state.expired, wanted + {few_events}()) listed);
    ELSIF request.for_suspect THEN
        candidates := ARRAY(SELECT listed FROM {next_suspects}(progress, request, state.expired, state.expired_sequences, due_by) listed);
    ELSE
        candidates := {next_by_lane}(progress, request, state.expired, state.expired_sequences, wanted, with_delayed);
    END IF;
    IF cardinality(candidates) = 0 THEN
        RETURN;
    END IF;
    FOR candidate IN
        SELECT listed AS event, coalesce(
            (SELECT true FROM {events} log -- BETWEEN with ORDER BY forces the primary key. An erased event has a null payload
             WHERE log.stream_id = request.stream_id AND log.partition = progress.partition AND log.sequence BETWEEN listed.sequence AND listed.sequence
               AND log.payload IS NOT NULL
             ORDER BY log.sequence LIMIT 1),
            (SELECT true FROM {kept} kept WHERE kept.stream_id = request.stream_id AND kept.partition = progress.partition AND kept.sequence = listed.sequence),
            false) AS is_stored
        FROM unnest(candidates) listed
    LOOP
        event := candidate.event;
        chain := CASE WHEN request.ordering = 'partition' THEN progress.partition WHEN {is_ordered_lane}(progress, event.lane) THEN event.lane END;
        CONTINUE WHEN chain = ANY (blocked_chains);
        CASE
        WHEN event.due > due_by THEN
            blocked_chains := blocked_chains || chain;
        WHEN event.is_given_up OR event.strikes >= dead_strikes OR event.attempts >= request.max_attempts THEN
            event.reason := CASE WHEN event.is_given_up THEN 'given up by hand'
                                 WHEN event.strikes >= dead_strikes THEN 'its process ended each time it was handled'
                                 ELSE coalesce(nullif(event.reason, ''), 'no attempts left') END;
            dead := dead || event;
        WHEN NOT candidate.is_stored THEN
            gone := gone || event;
        WHEN event.strikes >= suspect_strikes AND NOT request.for_suspect THEN
            follows_lease := chain IS NOT NULL AND EXISTS (
                SELECT FROM (
                    SELECT earlier.lane FROM unnest(leased) earlier
                    UNION ALL -- with those of earlier rounds
                    SELECT lease.lane FROM {in_flight} lease
                    WHERE lease.claim = request.claim AND lease.run_end >= 0 AND lease.partition + 0 = progress.partition
                ) own WHERE request.ordering = 'partition' OR own.lane = event.lane);
            IF NOT follows_lease THEN
                event.due := request.now + {suspect_delay}();
                hidden := hidden || event;
            END IF;
            blocked_chains := blocked_chains || chain;
        WHEN (event.strikes < suspect_strikes AND request.for_suspect) OR coalesce(dead, gone, hidden) IS NOT NULL THEN
            blocked_chains := blocked_chains || chain;
        ELSE
            leased := leased || event;
            EXIT WHEN cardinality(leased) = wanted;
            -- The circuit breaker has deferred the event, and has seen no recovery. It will probably fail again, so later ones would be leased in vain.
            IF event.is_held AND NOT event.is_woken AND progress.has_key_order THEN
                blocked_chains := blocked_chains || chain;
            END IF;
        END CASE;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION {refresh_queues}(INOUT progress {cursors}, now bigint, changes {queue_change}[]) LANGUAGE plpgsql AS $$
DECLARE
    new_ready_turn   bigint; -- the earliest among the changed queues
    new_delayed_turn bigint;
BEGIN
    WITH fresh AS MATERIALIZED (
        SELECT change.lane, coalesce(old.event_count, 0) + change.count_change AS event_count, lowest.sequence AS first_sequence,
               closed.until AS waits_since, kind.is_delayed,
               CASE WHEN change.waits_since IS NOT NULL THEN greatest(change.waits_since, head.due)
                    WHEN NOT kind.is_delayed AND NOT old.is_delayed THEN old.turn
                    ELSE greatest(least(old.turn, now), closed.until, head.due) END AS turn
        FROM unnest(changes) change
        LEFT JOIN LATERAL {find_queue}(progress, change.lane) old ON true
        CROSS JOIN LATERAL (SELECT coalesce(change.waits_since, old.waits_since) AS since) waits
        CROSS JOIN LATERAL (SELECT CASE WHEN waits.since > now THEN waits.since ELSE 0 END AS until) closed
        LEFT JOIN LATERAL {queue_front}(
            progress, change.lane, least(change.first_sequence, old.first_sequence), by_sequence => true, max_events => 1) lowest ON true
        LEFT JOIN LATERAL {queue_front}(
            progress, change.lane, lowest.sequence, by_sequence => {is_ordered_lane}(progress, change.lane), max_events => 1) head ON true
        CROSS JOIN LATERAL (SELECT head.due > 0 OR closed.until > 0 AS is_delayed) kind
    ), emptied AS (
        -- A search by ctid is fast even with wrong statistics. A partitioned table repeats ctids, so the group is compared, too; "+ 0" rules out its index.
        DELETE FROM {queues} queue WHERE queue.group_id + 0 = progress.group_id AND queue.ctid = ANY (ARRAY(
            SELECT (SELECT match.ctid FROM {queues} match
                    WHERE match.group_id = progress.group_id AND match.partition = progress.partition AND match.lane = fresh.lane LIMIT 1)
            FROM fresh WHERE fresh.first_sequence IS NULL))
    ), written AS (
        INSERT INTO {queues} (group_id, partition, lane, event_count, first_sequence, waits_since, turn, is_delayed)
        SELECT progress.group_id, progress.partition, lane, event_count, first_sequence, waits_since, turn, is_delayed
        FROM fresh WHERE first_sequence IS NOT NULL
        ON CONFLICT (group_id, partition, lane) DO UPDATE
        SET event_count = excluded.event_count, first_sequence = excluded.first_sequence, waits_since = excluded.waits_since, turn = excluded.turn,
            is_delayed = excluded.is_delayed
    )
    SELECT min(turn) FILTER (WHERE NOT is_delayed), min(turn) FILTER (WHERE is_delayed) INTO new_ready_turn, new_delayed_turn FROM fresh;

    -- This is a statement of its own, because the one above does not see its own writes.
    SELECT (SELECT turn FROM {queues_by_turn}(progress, delayed => false, from_turn => least(progress.first_ready_turn, new_ready_turn)) LIMIT 1),
           (SELECT turn FROM {queues_by_turn}(progress, delayed => true, from_turn => least(progress.first_delayed_turn, new_delayed_turn)) LIMIT 1),
           (SELECT queued.sequence FROM {queued} queued
            WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition AND queued.sequence >= progress.first_queued
            ORDER BY queued.sequence LIMIT 1)
    INTO progress.first_ready_turn, progress.first_delayed_turn, progress.first_queued;
END $$;

CREATE OR REPLACE FUNCTION {close_queues}(INOUT progress {cursors}, now bigint, closed jsonb) LANGUAGE plpgsql AS $$
DECLARE
    changes {queue_change}[] := ARRAY(
        SELECT {turn_change}(queue.lane, waits_since => closing.until::bigint)
        FROM jsonb_each_text(closed) AS closing(key, until)
        CROSS JOIN LATERAL {find_queue}(progress, {lane_of}(progress.group_id, progress.partition, closing.key)) queue
        WHERE closing.until::bigint > now AND (queue.turn <= now OR NOT queue.is_delayed));
BEGIN
    IF cardinality(changes) > 0 THEN
        progress := {refresh_queues}(progress, now, changes);
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {count_fetched}(with_claim bigint) RETURNS bigint LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN (SELECT coalesce(sum(run.run_end - run.sequence + 1), 0) FROM {in_flight} run WHERE run.claim = with_claim AND run.run_end >= 0);
END $$;

CALL {set_search_path}($n${count_fetched}$n$);

CREATE OR REPLACE FUNCTION {count_in_queue}(progress {cursors}, queue {queues}, now bigint, max_per_key integer, max_events integer)
RETURNS TABLE (ready bigint, waiting_for_time bigint, is_partial boolean) LANGUAGE sql STABLE AS $$
    SELECT least(queue.event_count - not_due.events, CASE -- a null sets no bound
               WHEN queue.is_delayed AND queue.turn > now THEN 0
               WHEN {is_ordered_lane}(progress, queue.lane) THEN (leased.events = 0)::integer
               WHEN queue.lane >= 0 AND max_per_key > 0 THEN greatest(max_per_key - leased.events, 0) END), -- a negative lane has no key
           not_due.events,
           due.events = max_events
    FROM (
        SELECT count(*) AS events
        FROM {queue_front}(progress, queue.lane, queue.first_sequence, by_sequence => false, max_events => least(queue.event_count, max_events)) event
        WHERE event.due <= now
    ) due
    CROSS JOIN LATERAL (
        SELECT CASE WHEN due.events < max_events THEN queue.event_count - due.events
                    ELSE (queue.is_delayed AND queue.turn > greatest(queue.waits_since, now))::integer END AS events
    ) not_due
    CROSS JOIN LATERAL (
        SELECT count(*) AS events FROM {in_flight} lease
        WHERE (queue.turn <= now OR NOT queue.is_delayed) AND lease.lane = queue.lane
          AND lease.lane >= 0 AND lease.expires >= progress.expiry_floor AND lease.group_id + 0 = progress.group_id -- for the index; see lane_room
    ) leased
$$;

CREATE OR REPLACE FUNCTION {count_queued}(
    progress {cursors}, now bigint, max_per_key integer, OUT ready bigint, OUT waiting_for_time bigint, OUT is_estimate boolean)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    max_queues        CONSTANT integer := 100; -- of each kind: delayed or not, and due or not
    max_events        CONSTANT integer := 16;  -- of each queue
    delayed_events    CONSTANT bigint := progress.failed_count + progress.put_off_count;
    sample            record;
    unsampled         bigint;
    unsampled_waiting bigint := 0;
BEGIN
    SELECT coalesce(sum(queue.event_count), 0) AS event_count,
           coalesce(sum(counts.waiting_for_time), 0) AS waiting_for_time,
           coalesce(sum(counts.ready), 0) AS ready,
           count(*) FILTER (WHERE queue.turn <= now AND queue.is_delayed) = max_queues AS has_more_delayed,
           count(*) FILTER (WHERE NOT queue.is_delayed) >= max_queues AS has_more_ready,
           bool_or(counts.is_partial) AS has_partial_count
    INTO sample
    FROM (VALUES (false, progress.first_ready_turn), (true, progress.first_delayed_turn)) AS kind(is_delayed, first_turn)
    CROSS JOIN LATERAL (
        (SELECT * FROM {queues_by_turn}(progress, kind.is_delayed, kind.first_turn, now) LIMIT max_queues)
        UNION ALL
        (SELECT * FROM {queues} future
         WHERE future.group_id = progress.group_id AND future.partition = progress.partition AND future.is_delayed = kind.is_delayed
           AND future.turn >= 0 AND future.turn > now -- ">= 0" selects the partial index
         ORDER BY future.turn DESC LIMIT max_queues)
    ) queue
    CROSS JOIN LATERAL {count_in_queue}(progress, ROW(queue.*)::{queues}, now, max_per_key, max_events) counts;
    unsampled := progress.queued_count - sample.event_count;
    IF NOT sample.has_more_delayed THEN
        unsampled_waiting := least(unsampled, delayed_events - sample.waiting_for_time);
    END IF;
    waiting_for_time := sample.waiting_for_time + unsampled_waiting;
    ready := sample.ready + CASE WHEN sample.has_more_delayed OR sample.has_more_ready THEN unsampled - unsampled_waiting ELSE 0 END;
    is_estimate := unsampled > 0 OR (sample.has_partial_count AND delayed_events > waiting_for_time);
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
BEGIN
    IF get_byte(nullif(ledger, ''), 0) = 4 THEN
        FOR i IN 1 .. 9 LOOP -- cursor, missed, set, stamp, count, failed, put off, floor, due time
            SELECT u.pos, u.value INTO pos, v FROM {uvarint}(ledger, pos) u;
            header := header || v;
        END LOOP;
        parked := header[5];
        delayed := header[6] + header[7];
        -- A due time up to 2^48 is a position; see store/waiting/position.go.
        due := CASE WHEN header[9] * CASE WHEN header[9] <= 1::bigint << 48 THEN 16 ELSE 1 END <= now - 10000000 THEN parked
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
END $$;

CALL {set_search_path}($n${count_ledger}$n$);

CREATE OR REPLACE FUNCTION {fetch_events}(
    of_group bigint, partitions integer[], config_hash bigint, request_json jsonb, duration bigint, channel text, notification text,
    OUT now bigint, OUT config text, OUT new_hash bigint, OUT has_staged boolean, OUT skipped bigint, OUT missed bigint, OUT deleted bigint,
    OUT key_waits boolean, OUT suspect_due boolean, OUT dead text, OUT left_over bigint, OUT visited integer[], OUT last_sequences bigint[])
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    request         {fetch_request} := jsonb_populate_record(NULL::{fetch_request}, request_json);
    test_time       CONSTANT bigint := request.now; -- null except in tests
    state           {fetch_state};
    settings        jsonb;
    reports         CONSTANT text[] := ARRAY['holds', 'announced']; -- consumers write these into the settings often
    due_by          bigint;
    work            record;
    before          {cursors};
    may_wait        boolean;
    has_waited      boolean := false;
    has_reached_new boolean := false;
BEGIN
    skipped := 0;
    missed := 0;
    deleted := 0;
    left_over := 0;
    key_waits := false;
    suspect_due := false;
    IF current_setting('transaction_read_only') = 'on' THEN -- fail on a former primary, where nothing would ever be due
        PERFORM FROM {cursors} WHERE false FOR UPDATE;
    END IF;

    -- A group that is being deleted has no name. "|| ''" keeps that test from using the index on names.
    SELECT g.config, g.stream_id, {has_pending}(g.stream_id) INTO settings, request.stream_id, has_staged FROM {groups} g
    WHERE g.id = of_group AND g.name || '' IS NOT NULL AND g.in_rows;
    IF NOT FOUND THEN
        has_staged := false;
        RETURN;
    END IF;
    now := {store_time}(test_time);
    new_hash := jsonb_hash_extended(settings, 0);
    IF new_hash IS DISTINCT FROM config_hash THEN
        config := settings;
        RETURN;
    END IF;
    IF (settings ->> 'paused_until')::bigint > now THEN
        RETURN;
    END IF;

    request.now := now;
    due_by := now + CASE WHEN request.for_suspect THEN {suspect_delay}() ELSE 0 END;
    state := {new_fetch_state}(request.max_events);
    FOR work IN
        SELECT listed.progress, (listed.progress).partition, listed.last_sequence
        FROM {cursors_with_work}(request.stream_id, of_group, request.ordering, partitions, now, due_by) listed
    LOOP
        visited := visited || work.partition;
        last_sequences := last_sequences || work.last_sequence;
        IF state.remaining = 0 AND request.max_events > 0 THEN -- it is full. A fetch of no events goes on, to queue events for rate limits
            left_over := left_over + greatest(work.last_sequence - (work.progress).cursor, 1);
            EXIT;
        END IF;
        IF {waits_for_keys}(work.progress, work.last_sequence, request) THEN
            state.key_waits := true;
            CONTINUE;
        END IF;
        state.progress := work.progress;
        state.last_sequence := work.last_sequence;

        may_wait := NOT has_waited;
        IF may_wait THEN -- wait, and then ask again, because other fetches may have taken the work meanwhile
            has_waited := true;
            state := {await_other_fetches}(state, request.stream_id);
            request.now := {store_time}(test_time); -- the others have given turns by a later time
            due_by := greatest(due_by, request.now);
            CONTINUE WHEN NOT {has_events}(state.progress, state.last_sequence, request.ordering, due_by) AND NOT {needs_sweep}(state.progress, now);
            IF state.progress IS DISTINCT FROM work.progress AND {waits_for_keys}(state.progress, state.last_sequence, request) THEN
                state.key_waits := true;
                CONTINUE;
            END IF;
        END IF;
        state.progress := {lock_cursor}(of_group, work.partition, may_wait);
        IF (state.progress).group_id IS NULL THEN -- somebody else has the lock, and may leave events
            IF state.remaining = request.max_events THEN
                state.skipped := state.skipped + 1; -- nothing is leased yet, so the consumer must fetch again at once
            END IF;
            left_over := left_over + 1;
            CONTINUE;
        END IF;

        IF request.expires IS NULL THEN -- the leases begin only with the first lock, so that the wait for it does not shorten them
            request.now := {store_time}(test_time);
            request.expires := request.now + duration;
            PERFORM set_config('synchronous_commit', 'off', true); -- a lost lease costs only another delivery
        END IF;
        before := state.progress;
        state := {fetch_partition}(state, request);
        left_over := left_over + {count_left}(state, request, before.queued_count);
        has_reached_new := has_reached_new OR (state.progress).cursor > before.cursor;
    END LOOP;

    -- Each statement above has had a newer snapshot than the check of the settings. It may have seen an event that was
    -- appended after a change of the filter, and must not pass that by the old one. The caller repeats the call.
    IF request.expires IS NOT NULL AND NOT EXISTS (
        SELECT FROM {groups} g WHERE g.id = of_group AND g.config - reports = settings - reports
    ) THEN
        RAISE 'the settings of the group have changed during the fetch' USING ERRCODE = 'serialization_failure';
    END IF;

    skipped := state.skipped;
    missed := state.missed;
    deleted := state.deleted;
    key_waits := state.key_waits;
    suspect_due := state.suspect_due;
    IF state.dead IS NOT NULL THEN
        dead := {describe_dead}(state.dead);
    END IF;
    IF state.key_waits AND state.remaining = request.max_events THEN
        RETURN; -- it has only queued events behind busy keys. The process that has these keys must still fetch
    END IF;
    IF has_reached_new AND left_over = 0 AND notification <> '' THEN
        PERFORM pg_notify(channel, notification);
    END IF;
END $$;

CALL {set_search_path}($n${fetch_events}$n$);

CREATE OR REPLACE FUNCTION {has_due_queue}(progress {cursors}, until bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.first_ready_turn IS NOT NULL OR (progress.first_delayed_turn <= until) IS TRUE
$$;

CREATE OR REPLACE FUNCTION {lease_queued}(INOUT state {fetch_state}, request {fetch_request}, wanted integer, with_delayed boolean) LANGUAGE plpgsql AS $$
DECLARE
    max_unleased    CONSTANT integer := 1000; -- events that are hidden, dead or gone, so that the lock is short
    unleased        integer := 0;
    chosen          record;
    taken           {queued}[]; -- the four lists together
    sequences       bigint[];
    lanes           bigint[];
    queued_before   bigint;
    has_queued_more boolean := false;
BEGIN
    -- A fetch for a suspected poison message also takes hidden events, whose queues are not due.
    WHILE wanted > 0 AND (state.expired IS NOT NULL OR {has_due_queue}(state.progress, request.now) OR request.for_suspect) LOOP
        chosen := {choose_queued}(state, request, wanted, with_delayed);
        taken := chosen.leased || chosen.hidden || chosen.dead || chosen.gone;
        EXIT WHEN taken IS NULL;

        -- First remove the old rows of the events: an expired lease has the same primary key as the new one.
        has_queued_more := false;
        IF state.expired IS NOT NULL THEN
            queued_before := (state.progress).queued_count;
            state := {end_expired}(state, request.now, taken);
            has_queued_more := (state.progress).queued_count > queued_before;
        END IF;
        SELECT array_agg(event.sequence), array_agg(event.lane) INTO sequences, lanes FROM unnest(taken) event;
        state.progress := {change_queued}(state.progress, request.now, removed => sequences, added => chosen.hidden, served_lanes => lanes);

        IF chosen.leased IS NOT NULL THEN
            -- Each lease is a run of its own (run_end; see fetched_events), because attempts and reasons differ between these events.
            INSERT INTO {in_flight} (
                group_id, partition, sequence, lane, attempts, strikes, is_held, is_woken, reason, claim, consumer, expires, is_alone, run_end)
            SELECT event.group_id, event.partition, event.sequence, event.lane, event.attempts, event.strikes, event.is_held, event.is_woken, event.reason,
                   request.claim, request.consumer, request.expires, request.for_suspect, event.sequence
            FROM unnest(chosen.leased) event;
            state.progress.expiry_floor := least((state.progress).expiry_floor, request.expires);
            state.remaining := state.remaining - cardinality(chosen.leased);
            wanted := wanted - cardinality(chosen.leased);
        END IF;
        IF chosen.gone IS NOT NULL THEN
            state := {count_gone}(state, request.stream_id, chosen.gone);
        END IF;
        IF chosen.dead IS NOT NULL THEN
            PERFORM {add_dead_letters}(request.now, chosen.dead);
            state.dead := state.dead || chosen.dead;
        END IF;
        state.suspect_due := state.suspect_due OR chosen.hidden IS NOT NULL;

        EXIT WHEN cardinality(chosen.leased) = cardinality(taken) AND NOT has_queued_more;
        unleased := unleased + cardinality(taken) - coalesce(cardinality(chosen.leased), 0);
        IF unleased >= max_unleased THEN
            state.is_cut_short := true;         -- new events must wait
            state.skipped := state.skipped + 1; -- and the consumer fetches again at once
            EXIT;
        END IF;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION {lease_next}(INOUT state {fetch_state}, request {fetch_request}, wanted integer, with_delayed boolean) LANGUAGE plpgsql AS $$
DECLARE
    max_passed       CONSTANT integer := 10000;                    -- new events, so that the lock is short
    reserved         CONSTANT integer := state.remaining - wanted; -- what this call must leave of state.remaining
    page_size        integer;
    stop_at          bigint;
    remaining_before integer;
BEGIN
    IF (state.progress).queued_count > 0 OR state.expired IS NOT NULL THEN
        state := {lease_queued}(state, request, wanted, with_delayed);
        IF state.is_cut_short THEN -- it has not seen all older events
            RETURN;
        ELSIF request.ordering = 'partition' AND ((state.progress).queued_count > 0 OR state.expired IS NOT NULL) THEN -- older events still wait
            RETURN;
        END IF;
    END IF;
    -- A new event is never a suspected poison message. With rate limits, fetch_partition has queued the new events already.
    IF request.for_suspect OR {has_rate_limits}(request) THEN
        RETURN;
    END IF;

    -- If some events may have to wait for their key, it reads more than it needs.
    page_size := (state.remaining - reserved) * CASE WHEN {keys_can_block}(state.progress, request) THEN 2 ELSE 1 END;
    stop_at := (state.progress).cursor + max_passed;
    WHILE state.remaining > reserved AND (state.progress).cursor < least(state.last_sequence, stop_at) LOOP
        remaining_before := state.remaining;
        state := {take_new}(state, request, max_read => page_size, max_leased => state.remaining - reserved);
        IF state.remaining = remaining_before THEN -- a busy key may have flooded the log, and the events of other keys lie behind the flood
            page_size := least(4 * page_size, max_passed / 4);
        END IF;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION {note_acks}(of_group bigint, items jsonb)
RETURNS TABLE (refused_partition integer, refused bigint, refused_claim bigint, problem text) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    is_serializable CONSTANT boolean := current_setting('transaction_isolation') = 'serializable';
    has_trigger     CONSTANT boolean := current_setting('session_replication_role') <> 'replica' AND EXISTS (
        SELECT FROM pg_trigger t
        WHERE t.tgrelid = $n${noted}$n$::regclass AND t.tgfoid = $n${commit_noted}$n$::regproc AND t.tgenabled IN ('O', 'A'));
    item            record;
BEGIN
    FOR item IN SELECT * FROM jsonb_to_recordset(items) AS given(partition integer, sequence bigint, claim bigint, after bigint) LOOP
        problem := NULL;
        IF NOT is_serializable THEN
            problem := {lease_problem}(of_group, item.partition, item.sequence, item.claim);
        ELSIF current_setting('rheo.has_acked', true) IS DISTINCT FROM 'on' THEN
            problem := {lease_problem}(of_group, item.partition, item.sequence, item.claim);
            PERFORM set_config('rheo.has_acked', 'on', true);
        END IF;
        IF problem IS NULL AND item.after <> 0 AND NOT is_serializable THEN
            SELECT 'early' INTO problem WHERE {is_open}(of_group, item.partition, item.after) AND NOT EXISTS (
                SELECT FROM {noted} note WHERE note.claim = item.claim AND note.sequence = item.after AND note.partition = item.partition);
        END IF;
        IF problem IS NULL AND NOT has_trigger THEN
            PERFORM {commit_event}(of_group, item.partition, item.sequence, item.claim, after => 0);
            CONTINUE;
        ELSIF problem IS NULL THEN
            INSERT INTO {noted} (group_id, partition, sequence, claim) VALUES (of_group, item.partition, item.sequence, item.claim)
            ON CONFLICT DO NOTHING;
            CONTINUE WHEN FOUND; -- it is noted
            problem := 'lost';   -- it had a note already
        END IF;
        RETURN QUERY VALUES (item.partition, item.sequence, item.claim, problem);
    END LOOP;
END $$;

CALL {set_search_path}($n${note_acks}$n$);

CREATE OR REPLACE FUNCTION {open_events}(of_group bigint, in_partition integer, after bigint, max_events bigint)
RETURNS TABLE (
    sequence bigint, attempts integer, reason text, consumer text, claim bigint, until bigint, is_given_up boolean, strikes integer, is_held boolean)
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY
    SELECT event.* FROM {find_cursor}(of_group, in_partition) progress CROSS JOIN LATERAL (
        SELECT lease.sequence, lease.attempts, lease.reason, lease.consumer, lease.claim, lease.expires, lease.is_given_up, lease.strikes, false
        FROM {leases_in}(progress) lease WHERE lease.sequence + 0 > after
        UNION ALL
        (SELECT queued.sequence, queued.attempts, queued.reason, '', NULL, queued.due, queued.is_given_up, queued.strikes,
                queued.is_held AND NOT queued.is_woken
         FROM {queued} queued
         WHERE queued.group_id = of_group AND queued.partition = in_partition
           AND queued.sequence >= greatest(after + 1, progress.first_queued) AND progress.queued_count > 0
         ORDER BY queued.sequence LIMIT max_events)
    ) event
    ORDER BY event.sequence LIMIT max_events;
END $$;

CALL {set_search_path}($n${open_events}$n$);

CREATE OR REPLACE FUNCTION {queue_runs}(of_stream bigint, of_group bigint, in_partition integer, test_time bigint, missed bigint, runs jsonb)
RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress {cursors} := {lock_cursor}(of_group, in_partition, may_wait => true);
    events   {queued}[];
BEGIN
    events := ARRAY(
        SELECT {queued_row}(progress, event.sequence, event.lane, due => run.due, attempts => run.attempts, strikes => run.strikes,
                            is_held => run.is_held, is_given_up => run.is_given_up, reason => run.reason)
        FROM jsonb_to_recordset(runs) AS run(
            first bigint, last bigint, due bigint, attempts integer, strikes integer, is_held boolean, is_given_up boolean, reason text)
        CROSS JOIN LATERAL unnest({queued_from_log}(of_stream, progress, ARRAY(SELECT generate_series(run.first, run.last)))) event);
    progress.missed := missed;
    progress := {change_queued}(progress, {store_time}(test_time), removed => NULL, added => events);
    PERFORM {save_cursor}(progress);
    PERFORM {write_stand_in}(progress, progress.first_queued) FROM {groups} g WHERE g.id = of_group AND g.in_rows;
END $$;

CALL {set_search_path}($n${queue_runs}$n$);

CREATE OR REPLACE FUNCTION {reopen_queues}(
    of_group bigint, in_partition integer, test_time bigint, keys text[], from_turn bigint, OUT changed bigint, OUT next_turn bigint)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    page_size CONSTANT integer := 1000; -- so that the lock is short
    progress  {cursors} := {lock_cursor}(of_group, in_partition, may_wait => true);
    now       CONSTANT bigint := {store_time}(test_time);
    page      {queues}[];
    changes   {queue_change}[];
BEGIN
    IF progress.group_id IS NULL THEN
        RETURN;
    END IF;
    IF keys IS NULL THEN
        page := ARRAY(SELECT queue FROM {queues_by_turn}(progress, delayed => true, from_turn => greatest(from_turn, now + 1)) queue LIMIT page_size);
    ELSE
        page := ARRAY(
            SELECT queue FROM (SELECT DISTINCT {lane_of}(of_group, in_partition, key) AS lane FROM unnest(keys) key) wanted,
                              {find_queue}(progress, wanted.lane) queue);
    END IF;
    changes := ARRAY(SELECT {turn_change}(queue.lane, waits_since => now) FROM unnest(page) queue WHERE queue.waits_since > now);
    changed := cardinality(changes);
    IF changed > 0 THEN
        PERFORM {save_cursor}({refresh_queues}(progress, now, changes));
    END IF;
    IF keys IS NULL AND cardinality(page) = page_size THEN
        next_turn := (page[page_size]).turn; -- further queues may have the same turn
        IF changed = 0 THEN
            next_turn := next_turn + 1; -- or the next call would see the same page
        END IF;
    END IF;
END $$;

CALL {set_search_path}($n${reopen_queues}$n$);

CREATE OR REPLACE FUNCTION {start_rows}(of_group bigint) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress {cursors};
BEGIN
    UPDATE {groups} g SET in_rows = true WHERE g.id = of_group;
    PERFORM {add_cursors}(of_group);
    FOR progress IN SELECT * FROM {cursors} stored WHERE stored.group_id = of_group LOOP
        PERFORM {write_stand_in}(progress, lowest_open => progress.first_queued);
    END LOOP;
END $$;

CALL {set_search_path}($n${start_rows}$n$);

CREATE OR REPLACE FUNCTION {waiting_from_rank}(of_set bigint, lanes bigint[], from_rank bigint, most bigint)
RETURNS SETOF {waiting} LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY
    SELECT w.* FROM unnest(lanes) AS n
    CROSS JOIN LATERAL (
        SELECT * FROM {waiting} w WHERE w.set_id = of_set AND w.lane = n AND w.rank >= 0 AND w.rank >= from_rank ORDER BY w.rank, w.last LIMIT most
    ) w;
END $$;

CALL {set_search_path}($n${waiting_from_rank}$n$);

INSERT INTO {migrations} (version) VALUES (-28);
