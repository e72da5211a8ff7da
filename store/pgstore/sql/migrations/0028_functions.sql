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

CREATE OR REPLACE FUNCTION {find_queue}(progress {cursors}, in_lane bigint) RETURNS SETOF {queues} LANGUAGE sql STABLE AS $$
    SELECT queue.*
    FROM (VALUES (false, progress.first_ready_turn), (true, progress.first_delayed_turn)) AS kind(is_delayed, first_turn)
    CROSS JOIN LATERAL (
        SELECT * FROM {queues} stored
        WHERE stored.group_id = progress.group_id AND stored.partition = progress.partition AND stored.lane = in_lane
          AND stored.is_delayed = kind.is_delayed AND stored.turn >= kind.first_turn
        LIMIT 1
    ) queue
    LIMIT 1
$$;

CREATE OR REPLACE FUNCTION {leases_in_lane}(progress {cursors}, in_lane bigint)
RETURNS TABLE (sequence bigint, claim bigint, is_held boolean, is_woken boolean) LANGUAGE sql STABLE AS $$
    SELECT lease.sequence, lease.claim, lease.is_held, lease.is_woken FROM {in_flight} lease
    WHERE lease.lane = in_lane AND lease.lane >= 0 AND lease.expires >= progress.expiry_floor AND lease.group_id + 0 = progress.group_id
    UNION ALL
    SELECT lease.sequence, lease.claim, lease.is_held, lease.is_woken FROM {renewals} renewal
    JOIN LATERAL {find_lease}(progress.group_id, progress.partition, renewal.sequence) lease ON lease.claim = renewal.claim
    WHERE renewal.lane = in_lane AND renewal.lane >= 0 AND renewal.expires >= progress.sweep_at
      AND (lease.expires >= progress.expiry_floor) IS NOT TRUE
$$;

CREATE OR REPLACE FUNCTION {keys_can_block}(progress {cursors}, request {fetch_request}) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.has_key_order OR request.max_per_key IS NOT NULL
$$;

CREATE OR REPLACE FUNCTION {lane_room}(progress {cursors}, request {fetch_request}, in_lane bigint, expired_sequences int8multirange)
RETURNS TABLE (room bigint) LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN in_lane < 0 THEN request.max_events
                WHEN progress.has_key_order AND bool_or(lease.claim <> request.claim OR (lease.is_held AND NOT lease.is_woken)) THEN 0
                ELSE least( -- a limit that the request does not have is null, and is ignored
                    request.max_events,
                    request.max_per_key - count(*),
                    request.turn_per_key - count(*) FILTER (WHERE lease.claim = request.claim)) END
    FROM {leases_in_lane}(progress, in_lane) lease
    WHERE ({keys_can_block}(progress, request) OR {has_rate_limits}(request)) -- otherwise no lease needs to be read
      AND NOT expired_sequences @> lease.sequence
$$;

CREATE OR REPLACE FUNCTION {add_expired_lanes}(
    lanes {due_lane}[], progress {cursors}, request {fetch_request}, expired {queued}[], expired_sequences int8multirange, max_lanes integer)
RETURNS {due_lane}[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    earliest_turn CONSTANT bigint := 0;
BEGIN
    RETURN ARRAY(
        SELECT ROW(listed.lane, min(listed.first_queued), min(listed.turn), min(listed.room))::{due_lane}
        FROM (
            SELECT * FROM unnest(lanes)
            UNION ALL
            (SELECT oldest.lane, (SELECT queue.first_sequence FROM {find_queue}(progress, oldest.lane) queue), earliest_turn, allowed.room
             FROM (SELECT event.lane FROM unnest(expired) event GROUP BY event.lane ORDER BY min(event.sequence)) oldest
             CROSS JOIN LATERAL {lane_room}(progress, request, oldest.lane, expired_sequences) allowed
             WHERE allowed.room > 0 LIMIT max_lanes)
        ) listed
        GROUP BY listed.lane);
END $$;

CREATE OR REPLACE FUNCTION {events_in_lane}(progress {cursors}, in_lane bigint, from_sequence bigint) RETURNS SETOF {queued}
LANGUAGE sql STABLE AS $$
    SELECT * FROM {queued} queued
    WHERE queued.lane = in_lane AND queued.attempts >= 0 AND queued.sequence >= from_sequence AND queued.group_id + 0 = progress.group_id
    ORDER BY queued.sequence
$$;

CREATE OR REPLACE FUNCTION {undelayed_in_lane}(progress {cursors}, in_lane bigint, from_sequence bigint) RETURNS SETOF {queued}
LANGUAGE sql STABLE AS $$
    SELECT * FROM {queued} queued
    WHERE queued.lane = in_lane AND queued.due = 0 AND queued.sequence >= from_sequence AND queued.group_id + 0 = progress.group_id
    ORDER BY queued.sequence
$$;

CREATE OR REPLACE FUNCTION {delayed_in_lane}(progress {cursors}, in_lane bigint, from_due bigint) RETURNS SETOF {queued}
LANGUAGE sql STABLE AS $$
    SELECT * FROM {queued} queued
    WHERE queued.lane = in_lane AND queued.due >= 0 AND queued.due >= from_due AND queued.group_id + 0 = progress.group_id
    ORDER BY queued.due, queued.sequence
$$;

CREATE OR REPLACE FUNCTION {is_ordered_lane}(progress {cursors}, lane bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.has_key_order AND lane >= 0
$$;

CREATE OR REPLACE FUNCTION {queues_by_turn}(progress {cursors}, delayed boolean, from_turn bigint, to_turn bigint DEFAULT 9223372036854775807)
RETURNS SETOF {queues} LANGUAGE sql STABLE AS $$
    SELECT * FROM {queues} queue
    WHERE queue.group_id = progress.group_id AND queue.partition = progress.partition AND queue.is_delayed = delayed
      AND queue.turn >= 0 AND queue.turn BETWEEN from_turn AND to_turn
    ORDER BY queue.turn, queue.first_sequence
$$;

CREATE OR REPLACE FUNCTION {update_queues}(
    INOUT progress {cursors}, now bigint, changes {queue_change}[], added_undelayed bigint[] DEFAULT NULL, added_due bigint[] DEFAULT NULL)
LANGUAGE plpgsql AS $$
BEGIN
    WITH fresh AS MATERIALIZED (
        SELECT change.lane, coalesce(old.event_count, 0) + change.count_change AS event_count, lowest.sequence AS first_sequence,
               undelayed.sequence AS first_undelayed, delayed.due AS first_due, closed.until AS waits_since, kind.is_delayed,
               CASE WHEN change.waits_since IS NOT NULL THEN greatest(change.waits_since, head.due)
                    WHEN NOT kind.is_delayed AND NOT old.is_delayed THEN old.turn
                    ELSE greatest(least(old.turn, now), closed.until, head.due) END AS turn,
               coalesce(old.version - 1, 0) AS version,
               (SELECT match.ctid FROM {queues} match
                WHERE (match.group_id, match.partition, match.lane, match.is_delayed, match.turn, match.version)
                      = (old.group_id, old.partition, old.lane, old.is_delayed, old.turn, old.version) LIMIT 1) AS old_location
        FROM unnest(changes, added_undelayed, added_due) AS change(lane, first_sequence, count_change, waits_since, first_undelayed, first_due)
        LEFT JOIN LATERAL {find_queue}(progress, change.lane) old ON true
        LEFT JOIN LATERAL (
            SELECT sequence, due FROM {events_in_lane}(progress, change.lane, least(change.first_sequence, old.first_sequence)) LIMIT 1
        ) lowest ON true
        LEFT JOIN LATERAL (
            SELECT sequence FROM {undelayed_in_lane}(progress, change.lane, least(change.first_undelayed, old.first_undelayed)) LIMIT 1
        ) undelayed ON true
        LEFT JOIN LATERAL (
            SELECT due FROM {delayed_in_lane}(progress, change.lane, least(change.first_due, old.first_due)) LIMIT 1
        ) delayed ON true
        CROSS JOIN LATERAL (
            SELECT CASE WHEN {is_ordered_lane}(progress, change.lane) THEN lowest.due WHEN undelayed.sequence IS NULL THEN delayed.due ELSE 0 END AS due
        ) head
        CROSS JOIN LATERAL (SELECT coalesce(change.waits_since, old.waits_since) AS since) waits
        CROSS JOIN LATERAL (SELECT CASE WHEN waits.since > now THEN waits.since ELSE 0 END AS until) closed
        CROSS JOIN LATERAL (SELECT head.due > 0 OR closed.until > 0 AS is_delayed) kind
    ), removed AS (
        -- A search by ctid is fast even with wrong statistics. A partitioned table repeats ctids, so the group is
        -- compared, too; "+ 0" rules out its index.
        DELETE FROM {queues} queue WHERE queue.group_id + 0 = progress.group_id AND queue.ctid = ANY (ARRAY(SELECT old_location FROM fresh))
        RETURNING true
    ), written AS (
        INSERT INTO {queues} (group_id, partition, lane, event_count, first_sequence, first_undelayed, first_due, waits_since, turn, is_delayed, version)
        SELECT progress.group_id, progress.partition, lane, event_count, first_sequence, first_undelayed, first_due, waits_since, turn, is_delayed, version
        FROM fresh
        WHERE first_sequence IS NOT NULL AND (SELECT count(*) FROM removed) >= 0 -- delete first: before migration 29, lanes are unique
        RETURNING turn, is_delayed
    )
    SELECT least(progress.first_ready_turn, min(turn) FILTER (WHERE NOT is_delayed)),
           least(progress.first_delayed_turn, min(turn) FILTER (WHERE is_delayed))
    INTO progress.first_ready_turn, progress.first_delayed_turn FROM written;

    -- These are statements of their own, because the one above does not see its own writes.
    SELECT (SELECT turn FROM {queues_by_turn}(progress, delayed => false, from_turn => progress.first_ready_turn) LIMIT 1),
           (SELECT queued.sequence FROM {queued} queued
            WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition AND queued.sequence >= progress.first_queued
            ORDER BY queued.sequence LIMIT 1)
    INTO progress.first_ready_turn, progress.first_queued;
    -- A lane with a late retry leaves a dead row at that turn whenever it becomes ready. While a queue is ready, the
    -- partition is due anyway, so a mark in the future may stay too low, and nobody has to read these rows.
    IF progress.first_delayed_turn <= now OR (progress.first_delayed_turn > now AND progress.first_ready_turn IS NULL) THEN
        SELECT turn INTO progress.first_delayed_turn FROM {queues_by_turn}(progress, delayed => true, from_turn => progress.first_delayed_turn) LIMIT 1;
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {change_queued}(
    INOUT progress {cursors}, now bigint, removed bigint[], added {queued}[], served_lanes bigint[] DEFAULT '{}')
LANGUAGE plpgsql AS $$
DECLARE
    deleted         {queued}[];
    changes         {queue_change}[];
    added_undelayed bigint[];
    added_due       bigint[];
BEGIN
    IF cardinality(removed) > 0 AND progress.queued_count > 0 THEN
        -- A search by ctid is fast even with wrong statistics. A partitioned table repeats ctids, so the group is compared, too; "+ 0" rules out its index.
        WITH deletion AS (
            DELETE FROM {queued} queued WHERE queued.group_id + 0 = progress.group_id AND queued.ctid = ANY (ARRAY(
                SELECT (SELECT match.ctid FROM {queued} match
                        WHERE match.group_id = progress.group_id AND match.partition = progress.partition AND match.sequence = wanted.sequence LIMIT 1)
                FROM unnest(removed) AS wanted(sequence)))
            RETURNING queued AS event
        )
        SELECT array_agg(deletion.event) INTO deleted FROM deletion;
    END IF;
    IF cardinality(added) > 0 THEN
        INSERT INTO {queued} SELECT * FROM unnest(added);
    ELSIF deleted IS NULL THEN
        RETURN;
    END IF;
    SELECT array_agg(ROW(per_lane.lane, per_lane.first_sequence, per_lane.count_change,
                         CASE WHEN per_lane.lane IN (SELECT unnest(served_lanes)) THEN now END)::{queue_change}),
           array_agg(per_lane.first_undelayed), array_agg(per_lane.first_due),
           progress.queued_count + sum(per_lane.count_change),
           progress.failed_count + sum(per_lane.failed_change),
           progress.put_off_count + sum(per_lane.put_off_change),
           least(progress.first_queued, min(per_lane.first_sequence)) -- only a lower bound, from which update_queues finds the exact value
    INTO changes, added_undelayed, added_due, progress.queued_count, progress.failed_count, progress.put_off_count, progress.first_queued
    FROM (
        SELECT event.lane, min(event.sequence) AS first_sequence, sum(event.sign) AS count_change,
               min(event.sequence) FILTER (WHERE event.sign > 0 AND event.due = 0) AS first_undelayed,
               min(event.due) FILTER (WHERE event.sign > 0 AND event.due > 0) AS first_due,
               sum(event.sign * (event.attempts > 0)::integer) AS failed_change,
               sum(event.sign * (event.attempts = 0 AND event.due > 0)::integer) AS put_off_change
        FROM (SELECT -1 AS sign, * FROM unnest(deleted) UNION ALL SELECT 1, * FROM unnest(added)) event
        GROUP BY event.lane
    ) per_lane;
    progress := {update_queues}(progress, now, changes, added_undelayed, added_due);
END $$;

CREATE OR REPLACE FUNCTION {suspect_delay}() RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
    SELECT 30000000::bigint
$$;

CREATE OR REPLACE FUNCTION {due_by}(request {fetch_request}) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
    SELECT request.now + CASE WHEN request.for_suspect THEN {suspect_delay}() ELSE 0 END
$$;

CREATE OR REPLACE FUNCTION {few_events}() RETURNS integer LANGUAGE sql IMMUTABLE AS $$
    SELECT 64
$$;

CREATE OR REPLACE FUNCTION {next_by_sequence}(progress {cursors}, request {fetch_request}, expired {queued}[], max_events integer)
RETURNS SETOF {queued} LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT * FROM (
        (SELECT * FROM {queued} queued
         WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition
           AND queued.sequence >= progress.first_queued                          -- the scan passes over deleted rows
           AND (request.ordering = 'partition' OR queued.due + 0 <= request.now) -- "+ 0" rules out the index on due times
         ORDER BY queued.sequence LIMIT max_events)
        UNION ALL
        SELECT * FROM unnest(expired)
    ) candidate
    ORDER BY candidate.sequence LIMIT max_events;
END $$;

CREATE OR REPLACE FUNCTION {next_suspects}(
    progress {cursors}, request {fetch_request}, expired {queued}[], expired_sequences int8multirange, due_by bigint)
RETURNS SETOF {queued} LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT candidate.* FROM (
        (SELECT * FROM {queued} queued
         WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition AND queued.strikes >= 2 AND queued.due + 0 <= due_by
         ORDER BY queued.strikes >= 2, queued.sequence LIMIT 1000) -- so that the lock is short
        UNION ALL
        SELECT * FROM unnest(expired)
    ) candidate
    CROSS JOIN LATERAL {lane_room}(progress, request, candidate.lane, expired_sequences) allowed
    LEFT JOIN LATERAL {find_queue}(progress, candidate.lane) queue ON true
    WHERE allowed.room > 0
      AND ({is_ordered_lane}(progress, candidate.lane) AND queue.first_sequence < candidate.sequence) IS NOT TRUE -- no earlier event of its key waits
    ORDER BY candidate.sequence;
END $$;

CREATE OR REPLACE FUNCTION {is_round_robin}(queued_count bigint, request {fetch_request}) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT queued_count > {few_events}() OR {has_rate_limits}(request)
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
    coin_flip   CONSTANT boolean := request.claim & 2 = 0; -- lease_in_partition uses the lowest bit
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
        LEFT JOIN LATERAL (SELECT * FROM {find_queue}(progress, due_lane.lane) WHERE NOT lane.is_ordered LIMIT 1) unordered ON true
        CROSS JOIN LATERAL (
            SELECT waiting.event, (waiting.event).sequence,
                   row_number() OVER (ORDER BY CASE WHEN takes_turns AND NOT lane.is_ordered THEN waiting.place END, (waiting.event).sequence) AS place_in_lane
            FROM (
                SELECT front.event, 2 * row_number() OVER (ROWS UNBOUNDED PRECEDING) AS place
                FROM (
                    SELECT event FROM {events_in_lane}(progress, due_lane.lane, due_lane.first_queued) event WHERE lane.is_ordered
                    UNION ALL
                    SELECT event FROM {undelayed_in_lane}(progress, due_lane.lane, unordered.first_undelayed) event
                    LIMIT per_lane
                ) front
                UNION ALL
                SELECT retry.event, 2 * row_number() OVER (ROWS UNBOUNDED PRECEDING) + CASE WHEN coin_flip THEN 1 ELSE -1 END
                FROM (
                    SELECT event FROM {delayed_in_lane}(progress, due_lane.lane, unordered.first_due) event
                    WHERE event.due <= request.now LIMIT per_lane
                ) retry
                UNION ALL
                SELECT lapsed, 0 FROM unnest(expired) lapsed WHERE lapsed.lane = due_lane.lane
            ) waiting
        ) candidate
        WHERE candidate.place_in_lane <= least(per_lane, due_lane.room)
        ORDER BY CASE WHEN takes_turns THEN candidate.place_in_lane END, CASE WHEN takes_turns THEN due_lane.turn END, candidate.sequence);
END $$;

CREATE OR REPLACE FUNCTION {choose_open}(
    progress {cursors}, expired {queued}[], request {fetch_request}, wanted integer, with_delayed boolean,
    OUT leased {queued}[], OUT hidden {queued}[], OUT dead {queued}[], OUT gone {queued}[])
LANGUAGE plpgsql STABLE AS $$
DECLARE
    suspect_strikes CONSTANT integer := 2; -- the index queued_suspects and next_suspects have the same number
    dead_strikes    CONSTANT integer := 10;
    due_by          CONSTANT bigint := {due_by}(request);
    delayed_events  CONSTANT bigint := progress.failed_count + progress.put_off_count;
    -- No key has to wait, and a scan by sequence passes over only few events that are not due.
    is_simple_scan  boolean := NOT {keys_can_block}(progress, request) AND NOT {has_rate_limits}(request) AND delayed_events <= {few_events}();
    expired_set     int8multirange := '{}';
    candidates      {queued}[];
    candidate       record;
    event           {queued};
    chain           bigint; -- null if the event waits for no other
    blocked_chains  bigint[] := '{}';
    follows_lease   boolean;
BEGIN
    IF expired IS NOT NULL THEN
        SELECT range_agg(int8range(listed.sequence, listed.sequence, '[]')) INTO expired_set FROM unnest(expired) listed;
    END IF;
    -- While the first event waits, each scan would begin there, and read the dead rows of all that were queued since.
    IF is_simple_scan AND delayed_events > 0 AND NOT request.is_open_first THEN
        SELECT head.due <= request.now INTO is_simple_scan FROM {queued} head
        WHERE head.group_id = progress.group_id AND head.partition = progress.partition AND head.sequence = progress.first_queued;
    END IF;
    IF request.ordering = 'partition' OR (is_simple_scan AND NOT request.for_suspect) THEN
        -- It asks for spare candidates, because some may not be leased.
        candidates := ARRAY(SELECT listed FROM {next_by_sequence}(progress, request, expired, wanted + {few_events}()) listed);
    ELSIF request.for_suspect THEN
        candidates := ARRAY(SELECT listed FROM {next_suspects}(progress, request, expired, expired_set, due_by) listed);
    ELSE
        candidates := {next_by_lane}(progress, request, expired, expired_set, wanted, with_delayed);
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

CREATE OR REPLACE FUNCTION {find_renewal}(progress {cursors}, with_sequence bigint, with_claim bigint) RETURNS SETOF {renewals}
LANGUAGE sql STABLE AS $$
    SELECT * FROM {renewals} renewal
    WHERE renewal.group_id = progress.group_id AND renewal.partition = progress.partition
      AND renewal.sequence BETWEEN with_sequence AND with_sequence AND renewal.claim = with_claim
    ORDER BY renewal.sequence DESC LIMIT 1
$$;

CREATE OR REPLACE FUNCTION {renewals_in}(progress {cursors})
RETURNS TABLE (location tid, sequence bigint, claim bigint, expires bigint, is_alone boolean) LANGUAGE sql STABLE AS $$
    SELECT renewal.ctid, renewal.sequence, renewal.claim, renewal.expires, renewal.is_alone FROM {renewals} renewal
    WHERE renewal.group_id = progress.group_id AND renewal.partition = progress.partition
      AND renewal.expires >= 0 AND renewal.expires >= progress.sweep_at
    ORDER BY renewal.expires
$$;

CREATE OR REPLACE FUNCTION {leases_in}(progress {cursors})
RETURNS TABLE (
    sequence bigint, claim bigint, original_expiry bigint, expires bigint, is_alone boolean, attempts integer, strikes integer, is_given_up boolean,
    consumer text, reason text)
LANGUAGE sql STABLE AS $$
    (SELECT lease.sequence, lease.claim, lease.expires, lease.expires, lease.is_alone,
            lease.attempts, lease.strikes, lease.is_given_up, lease.consumer, lease.reason
     FROM {in_flight} lease
     WHERE lease.group_id = progress.group_id AND lease.partition = progress.partition
       AND lease.expires >= 0 AND lease.expires >= progress.expiry_floor -- ">= 0" selects the partial index
       AND (SELECT true FROM {find_renewal}(progress, lease.sequence, lease.claim)) IS NULL
     ORDER BY lease.expires)
    UNION ALL
    SELECT lease.sequence, lease.claim, lease.expires, renewal.expires, lease.is_alone AND renewal.is_alone,
           lease.attempts, lease.strikes, lease.is_given_up, lease.consumer, lease.reason
    FROM {renewals_in}(progress) renewal
    JOIN LATERAL {find_lease}(progress.group_id, progress.partition, renewal.sequence) lease ON lease.claim = renewal.claim
$$;

CREATE OR REPLACE FUNCTION {clear_cursor}(progress {cursors}, with_queued boolean) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM {in_flight} lease
    WHERE lease.sequence = ANY (ARRAY(SELECT listed.sequence FROM {leases_in}(progress) listed))
      AND lease.group_id = progress.group_id AND lease.partition = progress.partition;
    DELETE FROM {renewals} renewal WHERE renewal.group_id = progress.group_id AND renewal.partition = progress.partition;
    IF with_queued THEN
        DELETE FROM {queued} queued WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition;
        DELETE FROM {queues} queue WHERE queue.group_id = progress.group_id AND queue.partition = progress.partition;
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {turn_change}(lane bigint, waits_since bigint) RETURNS {queue_change} LANGUAGE sql IMMUTABLE AS $$
    SELECT ROW(lane, NULL, 0, waits_since)::{queue_change}
$$;

CREATE OR REPLACE FUNCTION {close_queues}(INOUT progress {cursors}, now bigint, closed jsonb) LANGUAGE plpgsql AS $$
DECLARE
    changes {queue_change}[] := ARRAY(
        SELECT {turn_change}(queue.lane, waits_since => closing.until::bigint)
        FROM jsonb_each_text(closed) AS closing(key, until)
        CROSS JOIN LATERAL {find_queue}(progress, {lane_of}(progress.group_id, progress.partition, closing.key)) queue
        WHERE closing.until::bigint > now AND (queue.turn <= now OR NOT queue.is_delayed));
BEGIN
    IF cardinality(changes) > 0 THEN
        progress := {update_queues}(progress, now, changes);
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {count_in_queue}(progress {cursors}, queue {queues}, now bigint, max_per_key integer, max_events integer)
RETURNS TABLE (ready bigint, waiting_for_time bigint, is_partial boolean) LANGUAGE sql STABLE AS $$
    SELECT least(queue.event_count - not_due.events, CASE -- a null sets no bound
               WHEN queue.is_delayed AND queue.turn > now THEN 0
               WHEN {is_ordered_lane}(progress, queue.lane) THEN (leased.events = 0)::integer
               WHEN queue.lane >= 0 AND max_per_key > 0 THEN greatest(max_per_key - leased.events, 0) END), -- a negative lane has no key
           not_due.events,
           later.events = max_events
    FROM (
        SELECT count(*) AS events
        FROM (
            SELECT FROM {undelayed_in_lane}(progress, queue.lane, queue.first_undelayed)
            UNION ALL
            SELECT FROM {delayed_in_lane}(progress, queue.lane, queue.first_due) delayed WHERE delayed.due <= now
            LIMIT least(queue.event_count, max_events)
        ) event
    ) due
    CROSS JOIN LATERAL (
        SELECT count(*) AS events, max(event.due) AS last_due
        FROM (
            SELECT queued.due FROM {queued} queued -- for the conditions, see delayed_in_lane
            WHERE due.events = max_events AND queue.first_due IS NOT NULL
              AND queued.lane = queue.lane AND queued.due >= 0 AND queued.due > now AND queued.group_id + 0 = progress.group_id
            ORDER BY queued.due DESC LIMIT max_events
        ) event
    ) later
    CROSS JOIN LATERAL (
        SELECT CASE WHEN due.events < max_events THEN queue.event_count - due.events
                    WHEN later.events < max_events THEN later.events
                    ELSE least(queue.event_count - due.events, greatest(later.events,
                        queue.event_count::float * (progress.failed_count + progress.put_off_count) / progress.queued_count
                        * (later.last_due - now) / (later.last_due - least(queue.first_due, now))))::bigint END AS events
    ) not_due
    CROSS JOIN LATERAL (
        SELECT count(*) AS events FROM {leases_in_lane}(progress, queue.lane) WHERE queue.turn <= now OR NOT queue.is_delayed
    ) leased
$$;

CREATE OR REPLACE FUNCTION {count_queued}(
    progress {cursors}, now bigint, max_per_key integer, OUT ready bigint, OUT waiting_for_time bigint, OUT is_estimate boolean)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    max_queues        CONSTANT integer := 100; -- of each kind: delayed or not, and due or not
    max_events        CONSTANT integer := 64;  -- of each queue, and a quarter of it if the sample has more than 25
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
    FROM (
        SELECT listed.*, ROW(listed.*)::{queues} AS whole, count(*) OVER () AS sample_size
        FROM (VALUES (false, progress.first_ready_turn), (true, progress.first_delayed_turn)) AS kind(is_delayed, first_turn)
        CROSS JOIN LATERAL (
            (SELECT * FROM {queues_by_turn}(progress, kind.is_delayed, kind.first_turn, now) LIMIT max_queues)
            UNION ALL
            (SELECT * FROM {queues} future
             WHERE future.group_id = progress.group_id AND future.partition = progress.partition AND future.is_delayed = kind.is_delayed
               AND future.turn >= 0 AND future.turn > now -- ">= 0" selects the partial index
             ORDER BY future.turn DESC LIMIT max_queues)
        ) listed
    ) queue
    CROSS JOIN LATERAL {count_in_queue}(
        progress, queue.whole, now, max_per_key, CASE WHEN queue.sample_size > 25 THEN max_events / 4 ELSE max_events END) counts;
    unsampled := progress.queued_count - sample.event_count;
    IF NOT sample.has_more_delayed THEN
        unsampled_waiting := least(unsampled, greatest(delayed_events - sample.waiting_for_time, 0));
    END IF;
    waiting_for_time := sample.waiting_for_time + unsampled_waiting;
    ready := sample.ready + CASE WHEN sample.has_more_delayed OR sample.has_more_ready THEN unsampled - unsampled_waiting ELSE 0 END;
    is_estimate := unsampled > 0 OR sample.has_partial_count;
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

CREATE OR REPLACE FUNCTION {end_leases}(INOUT progress {cursors}, now bigint, ended {queued}[], to_queue {queued}[]) LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM {in_flight} lease
    WHERE lease.sequence = ANY (ARRAY(SELECT event.sequence FROM unnest(ended) event))
      AND lease.group_id = progress.group_id AND lease.partition = progress.partition;
    progress := {change_queued}(progress, now, removed => NULL, added => to_queue);
END $$;

CREATE OR REPLACE FUNCTION {has_pending}(of_stream bigint) RETURNS boolean LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    PERFORM FROM {pending} w
    WHERE w.stream_id = of_stream
      AND w.serial > coalesce((SELECT CASE WHEN m.xmin = xid(m.writer) THEN m.through END
                               FROM {moved} m WHERE m.stream_id = of_stream ORDER BY m.candidate DESC LIMIT 1), 0)
    ORDER BY w.serial LIMIT 1;
    RETURN FOUND;
END $$;

CALL {set_search_path}($n${has_pending}$n$);

CREATE OR REPLACE FUNCTION {needs_reorder}(progress {cursors}, ordering text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.has_key_order <> (ordering = 'key') OR progress.reorder_from IS NOT NULL
$$;

CREATE OR REPLACE FUNCTION {is_live}(progress {cursors}, log_end bigint, request {fetch_request}, wanted integer)
RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.queued_count = 0 AND log_end - progress.cursor BETWEEN 1 AND least(wanted, 16)
       AND NOT ({needs_reorder}(progress, request.ordering) OR request.for_suspect OR {has_rate_limits}(request)
                OR request.ordering = 'partition' OR request.max_per_key IS NOT NULL OR request.conditions IS NOT NULL)
$$;

CREATE OR REPLACE FUNCTION {find_expiry_floor}(progress {cursors}) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        SELECT lease.expires FROM {in_flight} lease
        WHERE lease.group_id = progress.group_id AND lease.partition = progress.partition
          AND lease.expires >= 0 AND lease.expires >= progress.expiry_floor -- ">= 0" selects the partial index
          AND (SELECT renewal.lane FROM {find_renewal}(progress, lease.sequence, lease.claim) renewal) IS NULL
        ORDER BY lease.expires LIMIT 1);
END $$;

CREATE OR REPLACE FUNCTION {needs_sweep}(progress {cursors}, now bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT (progress.sweep_at <= now) IS TRUE
$$;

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

CREATE OR REPLACE FUNCTION {waits_for_keys}(progress {cursors}, last_sequence bigint, request {fetch_request}) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT {keys_can_block}(progress, request)
       OR progress.cursor < last_sequence -- there are new events
       OR request.for_suspect             -- it also takes events whose queue is not due
       OR {needs_sweep}(progress, request.now)
       OR {needs_reorder}(progress, request.ordering) THEN
        RETURN false;
    END IF;
    RETURN cardinality({due_lanes}(progress, request, expired_sequences => '{}', with_delayed => true, max_lanes => 1)) = 0;
END $$;

CREATE OR REPLACE FUNCTION {reorder_queues}(INOUT progress {cursors}, now bigint, has_key_order boolean) LANGUAGE plpgsql AS $$
DECLARE
    page_size   CONSTANT integer := 2000; -- so that the lock is short
    lowest_lane CONSTANT bigint := -9223372036854775807;
    changes     {queue_change}[];
BEGIN
    IF progress.has_key_order <> has_key_order THEN
        progress.has_key_order := has_key_order;
        progress.reorder_from := lowest_lane;
    END IF;
    changes := ARRAY(
        SELECT {turn_change}(queue.lane, waits_since => NULL) FROM {queues} queue
        WHERE queue.group_id = progress.group_id AND queue.partition = progress.partition AND queue.lane >= progress.reorder_from
        ORDER BY queue.lane LIMIT page_size);
    progress.reorder_from := (changes[page_size]).lane; -- null unless the page is full
    IF cardinality(changes) > 0 THEN
        progress := {update_queues}(progress, now, changes);
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {sweep_leases}(INOUT progress {cursors}) LANGUAGE plpgsql AS $$
DECLARE
    never        CONSTANT bigint := 9223372036854775807;
    first_expiry bigint;
BEGIN
    progress.expiry_floor := {find_expiry_floor}(progress);
    SELECT renewal.expires INTO first_expiry FROM {renewals_in}(progress) renewal
    WHERE renewal.expires < coalesce(progress.expiry_floor, never)
      AND renewal.claim = (SELECT lease.claim FROM {find_lease}(progress.group_id, progress.partition, renewal.sequence) lease)
    ORDER BY renewal.expires LIMIT 1;
    first_expiry := least(first_expiry, progress.expiry_floor);
    DELETE FROM {renewals} renewal WHERE renewal.group_id + 0 = progress.group_id AND renewal.ctid = ANY (ARRAY(
        SELECT passed.location FROM {renewals_in}(progress) passed WHERE passed.expires < coalesce(first_expiry, never)));
    progress.sweep_at := first_expiry;
END $$;

CREATE OR REPLACE FUNCTION {queued_row}(
    progress {cursors}, sequence bigint, lane bigint, due bigint DEFAULT 0, attempts integer DEFAULT 0, strikes integer DEFAULT 0,
    is_held boolean DEFAULT false, is_woken boolean DEFAULT false, is_given_up boolean DEFAULT false, reason text DEFAULT '')
RETURNS {queued} LANGUAGE sql IMMUTABLE AS $$
    SELECT ROW(progress.group_id, sequence, lane, due, progress.partition, attempts, strikes, is_held, is_woken, is_given_up, reason)::{queued}
$$;

CREATE OR REPLACE FUNCTION {lock_expired}(progress {cursors}, with_sequence bigint, now bigint) RETURNS SETOF {queued}
LANGUAGE plpgsql ROWS 1 AS $$
DECLARE
    strikes_if_alone CONSTANT integer := 4;  -- its process handled nothing else, so this event is the likely cause
    max_strikes      CONSTANT integer := 14; -- what a ledger can store, in case the group is switched back
    locked           record;
BEGIN
    SELECT lease.lane, lease.attempts, lease.is_given_up, lease.reason,
           lease.strikes + CASE WHEN lease.is_alone AND renewal.is_alone IS NOT FALSE THEN strikes_if_alone ELSE 1 END AS strikes
    INTO locked
    FROM {in_flight} lease LEFT JOIN LATERAL {find_renewal}(progress, lease.sequence, lease.claim) renewal ON true
    WHERE lease.sequence = with_sequence AND lease.group_id = progress.group_id AND lease.partition = progress.partition
      AND coalesce(renewal.expires, lease.expires) <= now
    FOR UPDATE OF lease SKIP LOCKED;
    IF FOUND THEN
        RETURN NEXT {queued_row}(progress, with_sequence, locked.lane, attempts => locked.attempts, reason => locked.reason,
                                 is_given_up => locked.is_given_up, strikes => least(locked.strikes, max_strikes));
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {find_expired}(
    INOUT progress {cursors}, request {fetch_request}, wanted integer, OUT events {queued}[], OUT has_more boolean)
LANGUAGE plpgsql AS $$
DECLARE
    are_many CONSTANT boolean := request.ordering <> 'partition' AND EXISTS (
        SELECT FROM {leases_in}(progress) lease WHERE lease.expires <= request.now OFFSET greatest(wanted, {few_events}()));
    queues_suspects CONSTANT boolean := are_many AND request.for_suspect;
BEGIN
    events := ARRAY(
        SELECT event FROM {leases_in}(progress) lease CROSS JOIN LATERAL {lock_expired}(progress, lease.sequence, request.now) event
        WHERE lease.expires <= request.now AND (NOT queues_suspects OR lease.strikes > 0 OR lease.is_alone)
        LIMIT CASE WHEN are_many AND NOT queues_suspects THEN wanted END);
    IF are_many AND progress.has_key_order THEN
        events := events || ARRAY(
            SELECT event FROM (SELECT listed.lane FROM unnest(events) listed GROUP BY listed.lane) keys
            CROSS JOIN LATERAL {leases_in_lane}(progress, keys.lane) lease
            CROSS JOIN LATERAL {lock_expired}(progress, lease.sequence, request.now) event
            WHERE lease.sequence NOT IN (SELECT listed.sequence FROM unnest(events) listed));
    END IF;
    IF queues_suspects THEN
        progress := {end_leases}(progress, request.now, ended => events, to_queue => events);
        events := NULL;
    END IF;
    events := nullif(events, '{}');
    has_more := are_many AND events IS NOT NULL;
END $$;

CREATE OR REPLACE FUNCTION {write_stand_in}(progress {cursors}, lowest_open bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    plain_format  CONSTANT integer := 1;
    missed_format CONSTANT integer := 3;  -- has the count of missed events after the cursor
    flag_gap      CONSTANT integer := 2;  -- finished events come before the range
    flag_long     CONSTANT integer := 4;  -- the range has several events
    flag_short    CONSTANT integer := 16; -- it has no due time
    never         CONSTANT bigint := 9223372036854775807;
    gap           CONSTANT bigint := lowest_open - 1;
    range_length  CONSTANT bigint := progress.cursor - lowest_open + 1;
    numbers       bigint[];
    encoded       bytea;
BEGIN
    numbers := CASE WHEN progress.missed > 0 THEN ARRAY[missed_format, progress.cursor, progress.missed] ELSE ARRAY[plain_format, progress.cursor] END;
    IF lowest_open IS NULL THEN
        numbers := numbers || 0::bigint; -- no range
    ELSE
        numbers := numbers || ARRAY[
            1, -- one range
            flag_short + CASE WHEN gap > 0 THEN flag_gap ELSE 0 END + CASE WHEN range_length > 1 THEN flag_long ELSE 0 END,
            CASE WHEN gap > 0 THEN gap - 1 END, -- a null is not encoded
            CASE WHEN range_length > 1 THEN range_length - 2 END];
    END IF;
    SELECT string_agg({to_uvarint}(number), '') INTO encoded FROM unnest(numbers) number;
    encoded := encoded || {checksum}(encoded);
    UPDATE {ledgers} summary
    SET ledger = encoded, cursor = progress.cursor,
        frontier = coalesce(lowest_open - 1, progress.cursor),         -- the committed offset
        stand_in = coalesce(summary.stand_in, 0) + 1,                  -- or the trigger guard_stand_in would refuse the write
        version = 1 + (random() * 4e18)::bigint,                       -- invalidates the ledgers that processes have cached
        due = CASE WHEN lowest_open IS NULL THEN never ELSE 0 END,     -- the range is available at once,
        held = '-9223372036854775808', leases = NULL, tail = NULL      -- and nothing is leased
    WHERE summary.group_id = progress.group_id AND summary.partition = progress.partition AND (summary.stand_in IS NULL OR summary.ledger <> encoded);
END $$;

CREATE OR REPLACE FUNCTION {lowest_open}(progress {cursors}) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN least(progress.first_queued, (SELECT min(lease.sequence) FROM {leases_in}(progress) lease));
END $$;

CREATE OR REPLACE FUNCTION {refresh_stand_in}(progress {cursors}) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM {ledgers} summary WHERE summary.group_id = progress.group_id AND summary.partition = progress.partition FOR UPDATE SKIP LOCKED;
    IF FOUND THEN
        PERFORM {write_stand_in}(progress, {lowest_open}(progress));
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {meets_filter}(
    conditions jsonb, id text, key text, type text, in_partition integer, sequence bigint, ts timestamptz, metadata jsonb, payload jsonb)
RETURNS boolean LANGUAGE plpgsql STABLE AS $$
DECLARE
    condition  jsonb;
    step       text;
    value      jsonb;   -- what the event has at the condition's field and path; null if it has nothing there
    operand    jsonb;   -- the condition's first value
    is_equal   boolean; -- to any of the condition's values
    comparison integer; -- the sign of value minus operand; null if they have no order
    is_met     boolean;
    is_packed  boolean := pg_column_compression(payload) IS NOT NULL OR pg_column_size(payload) > 2000;
BEGIN
    FOR i IN 0 .. jsonb_array_length(conditions) - 1 LOOP
        condition := conditions -> i;
        IF is_packed AND condition ->> 'field' = 'payload' THEN
            payload := payload #> '{}'; -- or each use would read and decompress it again
            is_packed := false;
        END IF;
        value := CASE condition ->> 'field'
            WHEN 'id' THEN to_jsonb(id) WHEN 'key' THEN to_jsonb(key) WHEN 'type' THEN to_jsonb(type)
            WHEN 'partition' THEN to_jsonb(in_partition) WHEN 'sequence' THEN to_jsonb(sequence)
            WHEN 'timestamp' THEN to_jsonb(extract(epoch FROM ts) * 1000000) WHEN 'metadata' THEN metadata ELSE payload END;
        FOR j IN 0 .. coalesce(jsonb_array_length(condition -> 'path'), 0) - 1 LOOP
            step := condition -> 'path' ->> j;
            value := CASE WHEN jsonb_typeof(value) = 'object' THEN value -> step
                          WHEN jsonb_typeof(value) = 'array' AND step ~ '^(0|[1-9][0-9]{0,8})$' THEN value -> step::integer END;
        END LOOP;
        operand := condition -> 'values' -> 0;
        is_equal := (jsonb_typeof(value) NOT IN ('object', 'array') AND condition -> 'values' @> value) IS TRUE;
        comparison := CASE WHEN jsonb_typeof(value) = 'number' AND jsonb_typeof(operand) = 'number' THEN sign(value::numeric - operand::numeric)
                         WHEN jsonb_typeof(value) = 'string' AND jsonb_typeof(operand) = 'string'
                         THEN bttextcmp((value #>> '{}') COLLATE "C", operand #>> '{}') END;
        is_met := CASE condition ->> 'op'
            WHEN 'exists' THEN value IS NOT NULL AND NOT (condition ->> 'field' IN ('key', 'type') AND value = '""')
            WHEN '=' THEN is_equal WHEN 'in' THEN is_equal WHEN '!=' THEN NOT is_equal
            WHEN '>' THEN comparison > 0 WHEN '>=' THEN comparison >= 0 WHEN '<' THEN comparison < 0 ELSE comparison <= 0 END;
        IF is_met IS NOT TRUE THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN true;
END $$;

CREATE OR REPLACE FUNCTION {read_page}(progress {cursors}, request {fetch_request}, max_events integer, deadline timestamptz)
RETURNS TABLE (last_sequence bigint, read_after bigint, read_through bigint, sequences bigint[], lanes bigint[])
LANGUAGE sql STABLE AS $$
    SELECT log.last_sequence, log.after,
           coalesce(page.first_unchecked - 1, page.sequences[max_events], greatest(log.after, high.through)), page.sequences, page.lanes
    FROM (
        SELECT bounds.last_sequence, greatest(progress.cursor, bounds.first_sequence - 1) AS after
        FROM {find_partition}(request.stream_id, progress.partition) bounds OFFSET 0
    ) log
    CROSS JOIN LATERAL (SELECT least(log.last_sequence, log.after + 10000) AS through) high
    CROSS JOIN LATERAL (
        SELECT array_agg(match.sequence) AS sequences,
               array_agg(CASE WHEN match.has_content AND match.is_selected THEN {lane_of}(progress.group_id, progress.partition, match.key) END) AS lanes,
               min(match.sequence) FILTER (WHERE match.is_selected IS NULL) AS first_unchecked
        FROM (
            SELECT * FROM (
                SELECT event.sequence, event.key, event.payload IS NOT NULL AS has_content,
                       CASE WHEN request.conditions IS NULL THEN true
                            WHEN event.sequence > log.after + 16 AND clock_timestamp() > deadline THEN NULL
                            ELSE {meets_filter}(request.conditions, event.id, event.key, event.type, event.partition, event.sequence,
                                                event.ts, event.metadata, event.payload) END AS is_selected
                FROM {events} event
                WHERE event.stream_id = request.stream_id AND event.partition = progress.partition
                  AND event.sequence > log.after AND event.sequence <= high.through
                  AND (request.types IS NULL OR event.type = ANY (request.types))
                ORDER BY event.sequence
            ) checked
            WHERE checked.is_selected IS NOT FALSE LIMIT max_events
        ) match
    ) page
$$;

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

CREATE OR REPLACE FUNCTION {lease_page}(
    INOUT progress {cursors}, request {fetch_request}, deadline timestamptz, max_read integer, max_leased integer,
    OUT leased integer, OUT deleted bigint, OUT last_sequence bigint)
LANGUAGE plpgsql AS $$
DECLARE
    page       record;
    blocked    bigint[];
    free       bigint[]; -- the sequences that are not blocked, ascending
    free_lanes bigint[];
    to_queue   {queued}[];
BEGIN
    -- Read a page, and split it into free and blocked events.
    SELECT * INTO page FROM {read_page}(progress, request, max_read, deadline);
    free := page.sequences;
    free_lanes := page.lanes;
    IF max_leased = 0 THEN
        blocked := free;
    ELSIF free IS NOT NULL AND {keys_can_block}(progress, request) THEN
        blocked := {find_blocked}(progress, request, free, free_lanes);
    END IF;
    IF cardinality(blocked) > 0 OR array_position(free_lanes, NULL) > 0 THEN
        SELECT array_agg(event.sequence), array_agg(event.lane) INTO free, free_lanes
        FROM unnest(page.sequences, page.lanes) AS event(sequence, lane)
        WHERE event.lane IS NOT NULL AND event.sequence <= page.read_through AND event.sequence NOT IN (SELECT unnest(blocked));
    END IF;

    -- If more are free than it may lease, end the page at the last lease. The events after that stay new.
    leased := coalesce(cardinality(free), 0);
    IF leased > max_leased THEN
        leased := max_leased;
        free := free[:leased];
        free_lanes := free_lanes[:leased];
        page.read_through := free[leased];
    END IF;

    IF leased > 0 THEN
        INSERT INTO {in_flight} (group_id, partition, sequence, lane, claim, consumer, expires, run_end)
        SELECT progress.group_id, progress.partition, event.sequence, event.lane, request.claim, request.consumer, request.expires,
               CASE WHEN free[leased] - free[1] >= leased THEN event.sequence -- with gaps, each lease is a run of its own
                    WHEN event.sequence = free[1] THEN free[leased] END       -- all are one run; see fetched_events
        FROM (SELECT unnest(free) AS sequence, unnest(free_lanes) AS lane) event;
        progress.expiry_floor := least(progress.expiry_floor, request.expires);
    END IF;
    IF cardinality(blocked) > 0 THEN
        to_queue := ARRAY(
            SELECT {queued_row}(progress, event.sequence, event.lane) FROM unnest(page.sequences, page.lanes) AS event(sequence, lane)
            WHERE event.lane IS NOT NULL AND event.sequence <= page.read_through AND event.sequence IN (SELECT unnest(blocked)));
        progress := {change_queued}(progress, request.now, removed => NULL, added => to_queue);
    END IF;

    deleted := 0;
    IF request.types IS NULL AND request.conditions IS NULL THEN -- a gap cannot be told from an event that a filter excludes
        -- width_bucket counts the sequences up to read_through.
        deleted := page.read_through - page.read_after - coalesce(width_bucket(page.read_through, page.sequences), 0);
    END IF;
    last_sequence := page.last_sequence;
    progress.missed := progress.missed + (page.read_after - progress.cursor) + deleted;
    progress.cursor := page.read_through;
END $$;

CREATE OR REPLACE FUNCTION {has_due_queue}(progress {cursors}, until bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.first_ready_turn IS NOT NULL OR (progress.first_delayed_turn <= until) IS TRUE
$$;

CREATE OR REPLACE FUNCTION {spares_half}(progress {cursors}, request {fetch_request}) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT (progress.failed_count + progress.put_off_count > {few_events}() AND progress.first_delayed_turn <= request.now
            AND NOT request.is_open_first AND NOT request.for_suspect) IS TRUE
$$;

CREATE OR REPLACE FUNCTION {lease_open}(
    INOUT progress {cursors}, INOUT expired {queued}[], request {fetch_request}, wanted integer, with_delayed boolean,
    OUT leased integer, OUT gone integer, OUT deleted bigint, OUT dead {queued}[], OUT suspect_due boolean, OUT has_more boolean)
LANGUAGE plpgsql AS $$
DECLARE
    max_unleased CONSTANT integer := 1000; -- events that are hidden, dead or gone
    unleased     integer := 0;
    chosen       record;
    taken        {queued}[]; -- the four lists together
    sequences    bigint[];
    lanes        bigint[];
    are_blocked  boolean;
    ended        {queued}[];
    to_queue     {queued}[];
BEGIN
    leased := 0;
    gone := 0;
    deleted := 0;
    suspect_due := false;
    has_more := false;
    -- A fetch for a suspect also takes hidden events, whose queues are not due.
    WHILE leased < wanted AND NOT has_more AND (expired IS NOT NULL OR {has_due_queue}(progress, request.now) OR request.for_suspect) LOOP
        chosen := {choose_open}(progress, expired, request, wanted - leased, with_delayed);
        taken := chosen.leased || chosen.hidden || chosen.dead || chosen.gone;
        EXIT WHEN taken IS NULL AND expired IS NULL;
        SELECT array_agg(event.sequence), array_agg(event.lane) INTO sequences, lanes FROM unnest(taken) event;

        -- End the expired leases that it takes, and queue the events of those that must wait for their key:
        --   - If it takes 5 of an ordered key and 6 kept its lease, the old consumer could still finish 6 before 5.
        --   - If it can take nothing, their keys are blocked. Each fetch would find the same leases, and no later ones.
        to_queue := NULL;
        IF expired IS NOT NULL THEN
            are_blocked := taken IS NULL AND leased = 0 AND {keys_can_block}(progress, request)
                           AND NOT request.for_suspect AND request.ordering <> 'partition';
            SELECT array_agg(event) FILTER (WHERE is_taken OR must_wait),
                   array_agg(event) FILTER (WHERE NOT is_taken AND must_wait),
                   array_agg(event) FILTER (WHERE NOT is_taken AND NOT must_wait)
            INTO ended, to_queue, expired
            FROM (
                SELECT event, event.sequence IN (SELECT unnest(sequences)) AS is_taken,
                       event.lane >= 0 AND (are_blocked OR (progress.has_key_order AND event.lane IN (SELECT unnest(lanes)))) AS must_wait
                FROM unnest(expired) event OFFSET 0
            ) judged;
            progress := {end_leases}(progress, request.now, ended, to_queue);
        END IF;
        progress := {change_queued}(progress, request.now, removed => sequences, added => chosen.hidden, served_lanes => lanes);

        IF chosen.leased IS NOT NULL THEN
            -- Each lease is a run of its own (see fetched_events), because attempts and reasons differ.
            INSERT INTO {in_flight} (
                group_id, partition, sequence, lane, attempts, strikes, is_held, is_woken, reason, claim, consumer, expires, is_alone, run_end)
            SELECT event.group_id, event.partition, event.sequence, event.lane, event.attempts, event.strikes, event.is_held, event.is_woken, event.reason,
                   request.claim, request.consumer, request.expires, request.for_suspect, event.sequence
            FROM unnest(chosen.leased) event;
            progress.expiry_floor := least(progress.expiry_floor, request.expires);
            leased := leased + cardinality(chosen.leased);
        END IF;
        IF chosen.gone IS NOT NULL THEN
            gone := gone + cardinality(chosen.gone);
            SELECT deleted + count(*) INTO deleted FROM {find_partition}(request.stream_id, progress.partition) log, unnest(chosen.gone) event
            WHERE event.sequence >= log.first_sequence;
        END IF;
        IF chosen.dead IS NOT NULL THEN
            PERFORM {add_dead_letters}(request.now, chosen.dead);
            dead := dead || chosen.dead;
        END IF;
        suspect_due := suspect_due OR chosen.hidden IS NOT NULL;

        EXIT WHEN coalesce(chosen.hidden, chosen.dead, chosen.gone, to_queue) IS NULL;
        unleased := unleased + coalesce(cardinality(chosen.hidden || chosen.dead || chosen.gone), 0);
        has_more := unleased >= max_unleased;
    END LOOP;
    IF deleted > 0 THEN -- replays can bring up the same event again, but a group misses no more than it has reached
        progress.missed := least(progress.missed + deleted, progress.cursor);
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {lease_from_log}(
    INOUT progress {cursors}, request {fetch_request}, wanted integer, deadline timestamptz,
    OUT leased integer, OUT deleted bigint, OUT last_sequence bigint)
LANGUAGE plpgsql AS $$
DECLARE
    max_passed CONSTANT integer := 10000;
    stop_at    CONSTANT bigint := progress.cursor + max_passed;
    -- If some events may have to wait for their key, it reads more than it needs.
    page_size  integer := wanted * CASE WHEN {keys_can_block}(progress, request) THEN 2 ELSE 1 END;
    page       record;
BEGIN
    leased := 0;
    deleted := 0;
    LOOP
        page := {lease_page}(progress, request, deadline, max_read => page_size, max_leased => wanted - leased);
        progress := page.progress;
        leased := leased + page.leased;
        deleted := deleted + page.deleted;
        last_sequence := page.last_sequence;
        EXIT WHEN leased = wanted OR progress.cursor >= least(last_sequence, stop_at);
        EXIT WHEN request.conditions IS NOT NULL AND clock_timestamp() > deadline;
        IF page.leased = 0 THEN -- a busy key may have flooded the log; see BenchmarkTuning/flood
            page_size := least(4 * page_size, max_passed / 4);
        END IF;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION {raise_marks}(INOUT progress {cursors}, request {fetch_request}) LANGUAGE plpgsql AS $$
DECLARE
    max_queues CONSTANT integer := 16; -- of each kind
    changes    {queue_change}[];
BEGIN
    progress.expiry_floor := {find_expiry_floor}(progress);
    IF request.max_events = 0 OR NOT {keys_can_block}(progress, request) OR NOT {has_due_queue}(progress, request.now) THEN
        RETURN;
    END IF;
    changes := ARRAY(
        SELECT {turn_change}(queue.lane, waits_since => request.now)
        FROM (VALUES (false, progress.first_ready_turn), (true, progress.first_delayed_turn)) AS kind(is_delayed, first_turn)
        CROSS JOIN LATERAL (SELECT * FROM {queues_by_turn}(progress, kind.is_delayed, kind.first_turn, request.now - 1) LIMIT max_queues) queue
        CROSS JOIN LATERAL {lane_room}(progress, request, queue.lane, expired_sequences => '{}') allowed
        WHERE allowed.room <= 0);
    IF cardinality(changes) > 0 THEN
        progress := {update_queues}(progress, request.now, changes);
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {leaves_queued}(progress {cursors}, request {fetch_request}, queued_before bigint, is_full boolean)
RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT {has_due_queue}(progress, request.now) THEN
        RETURN false;
    ELSIF NOT is_full AND NOT {is_round_robin}(queued_before, request) THEN -- it has seen all queued events
        RETURN false;
    END IF;
    request.claim := ~request.claim; -- ask as another fetch would, for which the keys of this one are busy
    RETURN NOT {waits_for_keys}(progress, progress.cursor, request);
END $$;

CREATE OR REPLACE FUNCTION {lease_in_partition}(
    before {cursors}, last_sequence bigint, request {fetch_request}, wanted integer, deadline timestamptz,
    OUT leased integer, OUT must_repeat boolean, OUT left_over bigint, OUT skipped bigint, OUT missed bigint, OUT deleted bigint,
    OUT key_waits boolean, OUT suspect_due boolean, OUT dead {queued}[])
LANGUAGE plpgsql AS $$
DECLARE
    progress       {cursors} := before;
    expired        {queued}[];       -- the events of expired leases that it may still take over, or null
    has_expired    boolean := false; -- it has found any
    has_more_open  boolean := false; -- it has not seen all open events that are due, so new ones must wait
    with_delayed   boolean;
    goal           integer;          -- the value of leased at which a round of step 4 ends
    expired_page   record;
    from_open      record;
    from_log       record;
    queued_page    record;
BEGIN
    leased := 0;
    must_repeat := false;
    skipped := 0;
    missed := 0;
    deleted := 0;
    key_waits := false;
    suspect_due := false;

    -- 1. Adapt the queues to a new ordering. Until all follow it, nothing may be leased.
    IF {needs_reorder}(progress, request.ordering) THEN
        progress := {reorder_queues}(progress, request.now, request.ordering = 'key');
        IF {needs_reorder}(progress, request.ordering) THEN
            must_repeat := true;
            left_over := greatest(last_sequence - progress.cursor, 1);
            PERFORM {save_cursor}(progress);
            RETURN;
        END IF;
    END IF;

    -- 2. Find expired leases. The sweep makes the time of the first expiry exact, and often shows that there are none.
    IF {needs_sweep}(progress, request.now) THEN
        progress := {sweep_leases}(progress);
        has_expired := {needs_sweep}(progress, request.now);
        IF has_expired THEN
            expired_page := {find_expired}(progress, request, wanted);
            progress := expired_page.progress;
            expired := expired_page.events;
            has_more_open := expired_page.has_more;
        ELSE
            PERFORM {refresh_stand_in}(progress);
        END IF;
    END IF;

    -- 3. With rate limits (store.Turns), queue up to 5,000 new events, and postpone the keys that are over their rate.
    IF {has_rate_limits}(request) THEN
        IF progress.cursor < last_sequence AND request.turn_new > 0 THEN
            queued_page := {lease_page}(progress, request, deadline, max_read => least(request.turn_new, 5000)::integer, max_leased => 0);
            skipped := (queued_page.progress).cursor - progress.cursor - ((queued_page.progress).queued_count - progress.queued_count);
            missed := (queued_page.progress).missed - progress.missed;
            deleted := queued_page.deleted;
            progress := queued_page.progress;
            last_sequence := queued_page.last_sequence;
            must_repeat := progress.cursor < last_sequence;
        END IF;
        IF request.closed IS NOT NULL AND {has_due_queue}(progress, request.now) THEN
            progress := {close_queues}(progress, request.now, request.closed);
        END IF;
    END IF;

    -- 4. Lease open events, and then new ones. If many are delayed, a first round offers half of the fetch to the others.
    with_delayed := request.ordering = 'partition' OR NOT {spares_half}(progress, request);
    LOOP
        IF request.ordering = 'partition' THEN -- a valid lease blocks all other events
            EXIT WHEN EXISTS (SELECT FROM {leases_in}(progress) OFFSET coalesce(cardinality(expired), 0));
        END IF;
        goal := CASE WHEN with_delayed THEN wanted ELSE (wanted + (request.claim & 1)) / 2 END; -- it rounds at random
        IF progress.queued_count > 0 OR expired IS NOT NULL THEN
            from_open := {lease_open}(progress, expired, request, goal - leased, with_delayed);
            progress := from_open.progress;
            expired := from_open.expired;
            leased := leased + from_open.leased;
            skipped := skipped + from_open.gone;
            missed := missed + from_open.deleted;
            deleted := deleted + from_open.deleted;
            dead := dead || from_open.dead;
            suspect_due := suspect_due OR from_open.suspect_due;
            has_more_open := has_more_open OR from_open.has_more;
            EXIT WHEN request.ordering = 'partition' AND (progress.queued_count > 0 OR expired IS NOT NULL);
        END IF;
        -- A new event is never a suspect. With rate limits, step 3 has queued the new events.
        IF leased < goal AND progress.cursor < last_sequence AND NOT (has_more_open OR request.for_suspect OR {has_rate_limits}(request)) THEN
            from_log := {lease_from_log}(progress, request, goal - leased, deadline);
            leased := leased + from_log.leased;
            skipped := skipped + (from_log.progress).cursor - progress.cursor - from_log.leased;
            missed := missed + (from_log.progress).missed - progress.missed;
            deleted := deleted + from_log.deleted;
            progress := from_log.progress;
            last_sequence := from_log.last_sequence;
        END IF;
        EXIT WHEN with_delayed;
        with_delayed := true;
    END LOOP;

    -- 5. Save the cursor. Progress without a lease schedules a sweep, too, because that refreshes the stand-in.
    IF leased > 0 OR has_expired OR progress.cursor > before.cursor OR progress.queued_count < before.queued_count THEN
        IF has_expired THEN
            progress := {sweep_leases}(progress);
        END IF;
        IF leased > {few_events}() OR hashint8(request.now + progress.cursor) & 7 = 0 THEN -- or one small fetch in eight
            progress := {raise_marks}(progress, request);
        END IF;
        progress.sweep_at := least(progress.sweep_at, request.expires);
    END IF;
    IF progress IS DISTINCT FROM before THEN
        PERFORM {save_cursor}(progress);
    END IF;

    -- 6. Say what is left.
    left_over := greatest(last_sequence - progress.cursor, 0);
    IF progress.queued_count > 0 OR has_expired OR has_more_open THEN
        must_repeat := must_repeat OR (has_more_open AND leased = 0);
        key_waits := {keys_can_block}(progress, request) AND {has_due_queue}(progress, request.now);
        IF left_over = 0 AND (has_expired OR has_more_open OR {leaves_queued}(progress, request, before.queued_count, is_full => leased = wanted)) THEN
            left_over := 1;
        END IF;
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {lease_events}(
    of_group bigint, partitions integer[], config_hash bigint, request_json jsonb, duration bigint,
    OUT is_in_rows boolean, OUT new_config text, OUT new_hash bigint,
    OUT leased integer, OUT must_repeat boolean, OUT left_over bigint, OUT visited integer[], OUT last_sequences bigint[],
    OUT skipped bigint, OUT missed bigint, OUT deleted bigint, OUT key_waits boolean, OUT suspect_due boolean, OUT dead text)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    request       {fetch_request} := jsonb_populate_record(NULL::{fetch_request}, request_json);
    test_time     CONSTANT bigint := request.now;
    settings      jsonb;
    work          record;
    progress      {cursors};
    last_sequence bigint;
    may_wait      boolean;
    has_waited    boolean := false;
    deadline      timestamptz; -- for passing events that the filter excludes
    shortcut      record;
    part          record;
    dead_events   {queued}[];
    ignored       text;        -- an assignment costs less than PERFORM
BEGIN
    leased := 0;
    must_repeat := false;
    left_over := 0;
    skipped := 0;
    missed := 0;
    deleted := 0;
    key_waits := false;
    suspect_due := false;
    IF current_setting('transaction_read_only') = 'on' THEN -- fail on a former primary, where nothing would ever be due
        PERFORM FROM {cursors} WHERE false FOR UPDATE;
    END IF;

    -- The usual fetch has one partition with a few new events, and nobody else at its cursor. It locks that first, so
    -- one look at the settings suffices: they are newer than the lock and than each event that it passes.
    IF cardinality(partitions) = 1 THEN
        SELECT stored AS progress, log.last_sequence INTO work
        FROM {cursors} stored, {find_partition}(request.stream_id, partitions[1]) log
        WHERE stored.group_id + 0 = of_group AND stored.partition + 0 = partitions[1] AND stored.ctid = ( -- see save_cursor
            SELECT newest.ctid FROM {cursors} newest
            WHERE newest.group_id = of_group AND newest.partition BETWEEN partitions[1] AND partitions[1]
            ORDER BY newest.partition DESC LIMIT 1)
          AND CASE WHEN {is_live}(stored, log.last_sequence, request, request.max_events)
                   THEN pg_try_advisory_xact_lock(hashint8extended(of_group, stored.partition + 1)) END
        FOR UPDATE OF stored SKIP LOCKED;
        IF FOUND THEN
            last_sequence := work.last_sequence;
            ignored := set_config('synchronous_commit', 'off', true);
        END IF;
    END IF;

    -- A group that is being deleted has no name. "|| ''" keeps that test from using the index on names.
    SELECT g.config, g.stream_id INTO settings, request.stream_id FROM {groups} g
    WHERE g.id = of_group AND g.name || '' IS NOT NULL AND g.in_rows;
    is_in_rows := FOUND;
    new_hash := jsonb_hash_extended(settings, 0);
    IF NOT is_in_rows OR new_hash IS DISTINCT FROM config_hash THEN
        new_config := settings;
        RETURN;
    END IF;
    request.now := {store_time}(test_time);
    IF (settings ->> 'paused_until')::bigint > request.now THEN
        RETURN;
    END IF;
    IF last_sequence IS NOT NULL THEN
        shortcut := {lease_live}(work.progress, last_sequence, request, request.now + duration);
        IF shortcut.leased IS NOT NULL THEN
            leased := shortcut.leased;
            skipped := shortcut.skipped;
            visited := partitions;
            last_sequences := ARRAY[last_sequence];
            RETURN;
        END IF;
    END IF;

    FOR work IN
        SELECT * FROM {cursors_with_work}(request.stream_id, of_group, request.ordering, partitions, request.now, {due_by}(request))
    LOOP
        progress := work.progress;
        last_sequence := work.last_sequence;
        visited := visited || progress.partition;
        last_sequences := last_sequences || last_sequence;
        -- A fetch of no events is never full: it queues events for rate limits.
        IF (leased > 0 AND leased = request.max_events) OR (skipped > {few_events}() AND clock_timestamp() > deadline) THEN
            left_over := left_over + greatest(last_sequence - progress.cursor, 1);
            EXIT;
        END IF;
        IF progress.cursor >= last_sequence AND {waits_for_keys}(progress, last_sequence, request) THEN
            key_waits := true;
            CONTINUE;
        END IF;

        -- One append can wake many processes, and most come too late. If they waited for the cursor's row, each change
        -- would wake them all, and each would write. So they wait for an advisory lock, and then look again.
        may_wait := NOT has_waited;
        has_waited := true;
        IF may_wait AND NOT pg_try_advisory_xact_lock(hashint8extended(of_group, progress.partition + 1)) THEN
            PERFORM pg_advisory_xact_lock(hashint8extended(of_group, progress.partition + 1));
            request.now := {store_time}(test_time);
            SELECT * INTO work FROM {cursors_with_work}(
                request.stream_id, of_group, request.ordering, ARRAY[progress.partition], request.now, {due_by}(request));
            CONTINUE WHEN NOT FOUND;
            last_sequence := work.last_sequence;
            IF {waits_for_keys}(work.progress, last_sequence, request) THEN
                key_waits := true;
                CONTINUE;
            END IF;
        END IF;
        progress := {lock_cursor}(of_group, progress.partition, may_wait);
        IF progress.group_id IS NULL THEN -- somebody else has the lock, and may leave events
            must_repeat := must_repeat OR leased = 0;
            left_over := left_over + 1;
            CONTINUE;
        END IF;

        IF request.expires IS NULL THEN -- leases begin with the first lock, so that the wait does not shorten them
            request.now := {store_time}(test_time);
            request.expires := request.now + duration;
            deadline := CASE WHEN test_time IS NULL THEN clock_timestamp() + interval '100 ms' END;
            ignored := set_config('synchronous_commit', 'off', true); -- a lost lease costs only another delivery
        END IF;
        IF {is_live}(progress, last_sequence, request, request.max_events - leased) THEN
            shortcut := {lease_live}(progress, last_sequence, request, request.expires);
            IF shortcut.leased IS NOT NULL THEN
                leased := leased + shortcut.leased;
                skipped := skipped + shortcut.skipped;
                CONTINUE;
            END IF;
        END IF;
        part := {lease_in_partition}(progress, last_sequence, request, request.max_events - leased, deadline);
        leased := leased + part.leased;
        must_repeat := must_repeat OR part.must_repeat;
        left_over := left_over + part.left_over;
        skipped := skipped + part.skipped;
        missed := missed + part.missed;
        deleted := deleted + part.deleted;
        key_waits := key_waits OR part.key_waits;
        suspect_due := suspect_due OR part.suspect_due;
        dead_events := dead_events || part.dead;
    END LOOP;

    -- Each statement above has had a newer snapshot than the check of the settings. It may have seen an event that was
    -- appended after a change of the filter, and must not pass that by the old one. The caller repeats the call.
    -- Consumers often write holds and announced, which no fetch depends on.
    IF request.expires IS NOT NULL THEN
        PERFORM FROM {groups} g
        WHERE g.id = of_group AND (g.config = settings OR g.config - ARRAY['holds', 'announced'] = settings - ARRAY['holds', 'announced']);
        IF NOT FOUND THEN
            RAISE 'the settings of the group have changed during the fetch' USING ERRCODE = 'serialization_failure';
        END IF;
    END IF;
    IF dead_events IS NOT NULL THEN
        dead := {describe_dead}(dead_events);
    END IF;
END $$;

CALL {set_search_path}($n${lease_events}$n$);

CREATE OR REPLACE FUNCTION {fetch_events}(
    of_group bigint, partitions integer[], config_hash bigint, request_json jsonb, duration bigint, channel text, notification text,
    OUT now bigint, OUT config text, OUT new_hash bigint, OUT has_staged boolean, OUT skipped bigint, OUT missed bigint, OUT deleted bigint,
    OUT key_waits boolean, OUT suspect_due boolean, OUT dead text, OUT left_over bigint, OUT visited integer[], OUT last_sequences bigint[])
LANGUAGE plpgsql AS $$
DECLARE
    report record;
BEGIN
    has_staged := {has_pending}((SELECT g.stream_id FROM {groups} g WHERE g.id = of_group));
    report := {lease_events}(of_group, partitions, config_hash, request_json, duration);
    IF report.is_in_rows THEN
        now := {store_time}((request_json ->> 'now')::bigint);
    END IF;
    config := report.new_config;
    new_hash := report.new_hash;
    skipped := report.skipped + report.must_repeat::integer;
    missed := report.missed;
    deleted := report.deleted;
    key_waits := report.key_waits;
    suspect_due := report.suspect_due;
    dead := report.dead;
    left_over := report.left_over;
    visited := report.visited;
    last_sequences := report.last_sequences;
    IF notification <> '' AND left_over = 0 AND (report.leased > 0 OR (skipped > 0 AND NOT key_waits)) THEN
        PERFORM pg_notify(channel, notification);
    END IF;
END $$;

CALL {set_search_path}($n${fetch_events}$n$);

CREATE OR REPLACE FUNCTION {fetched_events}(of_stream bigint, with_claim bigint)
RETURNS TABLE (
    sequence bigint, ts timestamptz, partition integer, id text, key text, type text, metadata jsonb, payload jsonb,
    attempts integer, reason text, expires bigint, is_held boolean, is_woken boolean)
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    RETURN QUERY
    SELECT event.sequence, event.ts, event.partition, event.id COLLATE "default", event.key COLLATE "default", event.type COLLATE "default",
           event.metadata, event.payload, run.attempts, run.reason, run.expires, run.is_held, run.is_woken
    FROM (SELECT * FROM {in_flight} lease WHERE lease.claim = with_claim AND lease.run_end >= 0 ORDER BY lease.partition, lease.sequence OFFSET 0) run
    CROSS JOIN LATERAL (
        (SELECT kept.sequence, kept.ts, kept.partition, kept.id, kept.key, kept.type, kept.metadata, kept.payload FROM {kept} kept
         WHERE kept.stream_id = of_stream AND kept.partition = run.partition AND kept.sequence BETWEEN run.sequence AND run.run_end
         ORDER BY kept.sequence)
        UNION ALL
        (SELECT log.sequence, log.ts, log.partition, log.id, log.key, log.type, log.metadata, log.payload FROM {events} log
         WHERE log.stream_id = of_stream AND log.partition = run.partition AND log.sequence BETWEEN run.sequence AND run.run_end AND log.payload IS NOT NULL
         ORDER BY log.sequence)
        OFFSET 0
    ) event;
END $$;

CALL {set_search_path}($n${fetched_events}$n$);

CREATE OR REPLACE FUNCTION {find_early}(
    of_group bigint, in_partition integer, sequences bigint[], claims bigint[], afters bigint[], outcomes text[])
RETURNS bigint[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    item     record;
    early    bigint[] := '{}';
    finished int8multirange := '{}'; -- by this request
BEGIN
    FOR item IN
        SELECT settlement.sequence, settlement.after, coalesce(settlement.outcome, 'acknowledge') AS outcome, lease.is_given_up
        FROM unnest(sequences, claims, afters, outcomes) AS settlement(sequence, claim, after, outcome)
        CROSS JOIN LATERAL {find_lease}(of_group, in_partition, settlement.sequence) lease
        WHERE lease.claim = settlement.claim
    LOOP
        IF item.is_given_up THEN
            CONTINUE WHEN item.outcome = 'acknowledge';
        ELSIF item.after <> 0 AND NOT finished @> item.after AND {is_open}(of_group, in_partition, item.after) THEN
            early := early || item.sequence;
            CONTINUE;
        END IF;
        IF item.is_given_up OR item.outcome IN ('acknowledge', 'reject') THEN
            finished := finished + int8multirange(int8range(item.sequence, item.sequence, '[]'));
        END IF;
    END LOOP;
    RETURN early;
END $$;

CREATE OR REPLACE FUNCTION {finish_erased}() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    part     record;
    progress {cursors};
BEGIN
    PERFORM set_config('rheo.is_erasing', 'on', true);
    FOR part IN
        SELECT g.id AS group_id, erased.partition, erased.sequences
        FROM (
            SELECT event.stream_id, event.partition, array_agg(event.sequence) AS sequences FROM changed event
            WHERE TG_OP = 'DELETE' OR event.payload IS NULL GROUP BY event.stream_id, event.partition
        ) erased
        CROSS JOIN LATERAL (SELECT g.id FROM {groups} g WHERE g.stream_id = erased.stream_id AND g.in_rows OFFSET 0) g
        ORDER BY erased.partition, g.id
    LOOP
        progress := {lock_cursor}(part.group_id, part.partition, may_wait => true);
        CONTINUE WHEN progress.group_id IS NULL; -- the group has no cursor any more
        DELETE FROM {in_flight} lease WHERE lease.sequence = ANY (part.sequences) AND lease.group_id = progress.group_id AND lease.partition = progress.partition;
        IF progress.queued_count > 0 THEN
            PERFORM {save_cursor}({change_queued}(progress, {store_time}(NULL), removed => part.sequences, added => NULL));
        END IF;
    END LOOP;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${finish_erased}$n$);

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

CREATE OR REPLACE FUNCTION {has_events}(progress {cursors}, last_sequence bigint, ordering text, until bigint) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
    SELECT (progress.cursor < last_sequence
            OR {has_due_queue}(progress, until)
            OR (progress.queued_count > 0 AND {needs_reorder}(progress, ordering))) IS TRUE
$$;

CREATE OR REPLACE FUNCTION {has_leases}(progress {cursors}) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM {leases_in}(progress));
END $$;

CREATE OR REPLACE FUNCTION {has_due_open}(of_stream bigint, of_group bigint, ordering text, partition_count integer, now bigint) RETURNS boolean
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    partitions CONSTANT integer[] := ARRAY(SELECT generate_series(0, partition_count - 1)); -- as an argument, this would make each call plan anew
BEGIN
    RETURN EXISTS (
        SELECT FROM {cursors_with_work}(of_stream, of_group, ordering, partitions, now, until => now) listed
        WHERE {has_events}(listed.progress, 0, ordering, now) OR ({needs_sweep}(listed.progress, now) AND {has_leases}(listed.progress)));
END $$;

CALL {set_search_path}($n${has_due_open}$n$);

CREATE OR REPLACE FUNCTION {lease_problem}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    is_given_up boolean;
BEGIN
    SELECT lease.is_given_up INTO is_given_up FROM {in_flight} lease
    WHERE lease.sequence = with_sequence AND lease.group_id = of_group AND lease.partition = in_partition AND lease.claim = with_claim;
    IF NOT FOUND THEN
        RETURN 'lost';
    ELSIF is_given_up THEN
        RETURN 'given up';
    END IF;
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        BEGIN
            PERFORM FROM {in_flight} lease WHERE lease.sequence = with_sequence AND lease.group_id = of_group AND lease.partition = in_partition FOR SHARE;
            RAISE no_data_found;
        EXCEPTION
            WHEN serialization_failure THEN RETURN 'lost';
            WHEN no_data_found THEN NULL; -- the lease is valid, and its lock is released
        END;
    END IF;
    RETURN NULL;
END $$;

CREATE OR REPLACE FUNCTION {move_events}(
    of_stream bigint, waits boolean, max_events integer, max_bytes integer, OUT last_serial bigint, OUT newest_serial bigint, OUT dropped json,
    OUT types text[]
) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    mark      {moved};
    stored    record;
    staged    record;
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
    SELECT m AS mark, m.xmin <> xid(m.writer) AS is_copied INTO stored
    FROM {moved} m WHERE m.stream_id = of_stream ORDER BY m.candidate DESC LIMIT 1;
    IF NOT stored.is_copied THEN
        mark := stored.mark;
    END IF;
    last_serial := 0;
    FOR staged IN -- most polls find nothing, and aggregates would cost more to prepare than the search
        SELECT w.ctid, w.partition, w.serial, w.type, pg_column_size(w.payload) + coalesce(pg_column_size(w.metadata), 0) AS bytes
        FROM {pending} w WHERE w.stream_id = of_stream AND w.serial > coalesce(mark.through, 0) ORDER BY w.serial LIMIT max_events
    LOOP
        locations := locations || staged.ctid;
        serials := serials || staged.serial;
        touched := touched || staged.partition;
        types := types || staged.type;
        last_serial := staged.serial;
        max_bytes := max_bytes - staged.bytes;
        EXIT WHEN max_bytes <= 0;
    END LOOP;
    newest_serial := last_serial;
    IF locations IS NULL THEN
        RETURN;
    END IF;
    is_cut := cardinality(locations) = max_events OR max_bytes <= 0;
    IF is_cut THEN
        SELECT w.serial INTO newest_serial FROM {pending} w WHERE w.stream_id = of_stream ORDER BY w.serial DESC LIMIT 1;
    END IF;
    IF stored.is_copied THEN
        DELETE FROM {moved} m WHERE m.stream_id = of_stream AND NOT is_cut;
    ELSIF last_serial >= coalesce(mark.candidate, 0) + 16 THEN
        PERFORM {raise_moved}(of_stream, mark, last_serial, cardinality(locations));
    END IF;
    -- An append locks the partitions in the same order. The next statement sees all that it has added.
    SELECT array_agg(p.partition), array_agg(p.high), max(p.indexed_stream) INTO touched, highs, indexed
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

CALL {set_search_path}($n${move_events}$n$);

CREATE OR REPLACE FUNCTION {move_pending}(
    of_stream bigint, waits boolean, max_events integer, max_bytes integer, OUT last_serial bigint, OUT newest_serial bigint, OUT dropped json
) LANGUAGE plpgsql AS $$
BEGIN
    SELECT m.last_serial, m.newest_serial, m.dropped INTO last_serial, newest_serial, dropped
    FROM {move_events}(of_stream, waits, max_events, max_bytes) m;
END $$;

CALL {set_search_path}($n${move_pending}$n$);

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

CREATE OR REPLACE FUNCTION {open_between}(progress {cursors}, low bigint, high bigint) RETURNS TABLE (sequence bigint) LANGUAGE sql STABLE AS $$
    SELECT lease.sequence FROM {leases_in}(progress) lease WHERE lease.sequence + 0 BETWEEN low AND high
    UNION ALL
    SELECT queued.sequence FROM {queued} queued
    WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition
      AND queued.sequence BETWEEN greatest(low, progress.first_queued) AND high AND progress.queued_count > 0
$$;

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

CREATE OR REPLACE FUNCTION {queued_from_log}(of_stream bigint, progress {cursors}, sequences bigint[]) RETURNS {queued}[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(
        SELECT {queued_row}(progress, wanted.sequence, {lane_of}(progress.group_id, progress.partition, coalesce(in_log.key, in_kept.key)))
        FROM unnest(sequences) AS wanted(sequence)
        LEFT JOIN LATERAL (
            SELECT log.key, log.payload IS NULL AS is_erased FROM {events} log
            WHERE log.stream_id = of_stream AND log.partition = progress.partition AND log.sequence BETWEEN wanted.sequence AND wanted.sequence
            ORDER BY log.sequence LIMIT 1
        ) in_log ON true
        LEFT JOIN LATERAL (
            SELECT kept.key FROM {kept} kept
            WHERE in_log.key IS NULL AND kept.stream_id = of_stream AND kept.partition = progress.partition AND kept.sequence = wanted.sequence LIMIT 1
        ) in_kept ON true
        WHERE in_log.is_erased IS NOT TRUE);
END $$;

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

CREATE OR REPLACE FUNCTION {renew_leases}(
    of_group bigint, in_partition integer, test_time bigint, sequences bigint[], claims bigint[], alone_flags boolean[], duration bigint)
RETURNS TABLE (refused bigint, refused_claim bigint, problem text) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress   {cursors} := {lock_cursor}(of_group, in_partition, may_wait => true);
    new_expiry CONSTANT bigint := {store_time}(test_time) + duration; -- after the wait for the lock
BEGIN
    IF progress.group_id IS NULL THEN
        RETURN QUERY VALUES (0::bigint, 0::bigint, 'no cursor');
        RETURN;
    END IF;
    PERFORM set_config('synchronous_commit', 'off', true);
    RETURN QUERY
    WITH items AS MATERIALIZED (
        SELECT item.*, (lease.claim = item.claim) IS TRUE AS is_owned, lease.is_given_up, lease.lane
        FROM unnest(sequences, claims, alone_flags) AS item(sequence, claim, is_alone)
        LEFT JOIN LATERAL {find_lease}(of_group, in_partition, item.sequence) lease ON true
    ), renewed AS (
        INSERT INTO {renewals} AS earlier (group_id, partition, sequence, lane, claim, expires, is_alone)
        SELECT of_group, in_partition, item.sequence, item.lane, item.claim, new_expiry, item.is_alone FROM items item WHERE item.is_owned
        ON CONFLICT (group_id, partition, sequence) DO UPDATE
        SET lane = excluded.lane, claim = excluded.claim, expires = excluded.expires,
            is_alone = excluded.is_alone AND (earlier.is_alone OR earlier.claim <> excluded.claim)
    )
    SELECT item.sequence, item.claim, CASE WHEN item.is_owned THEN 'given up' ELSE 'lost' END FROM items item WHERE NOT item.is_owned OR item.is_given_up;
    -- Searches of renewals and of expired leases begin at sweep_at, and a renewal with a shorter duration can end a lease before that.
    IF new_expiry < progress.sweep_at THEN
        progress.sweep_at := new_expiry;
        PERFORM {save_cursor}(progress);
    END IF;
END $$;

CALL {set_search_path}($n${renew_leases}$n$);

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
        PERFORM {save_cursor}({update_queues}(progress, now, changes));
    END IF;
    IF keys IS NULL AND cardinality(page) = page_size THEN
        next_turn := (page[page_size]).turn; -- further queues may have the same turn
        IF changed = 0 THEN
            next_turn := next_turn + 1; -- or the next call would see the same page
        END IF;
    END IF;
END $$;

CALL {set_search_path}($n${reopen_queues}$n$);

CREATE OR REPLACE FUNCTION {select_for_repair}(of_stream bigint, progress {cursors}, action text, ranges int8multirange, keys text[], page_size integer)
RETURNS bigint[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    last_reached bigint;
BEGIN
    IF action IN ('replay', 'redrive') THEN
        last_reached := least(progress.cursor, (SELECT log.last_sequence FROM {find_partition}(of_stream, progress.partition) log));
        ranges := ranges * int8multirange(int8range(1, last_reached + 1));
    END IF;
    CASE
    WHEN action = 'replay' THEN
        RETURN ARRAY(
            SELECT sequence FROM unnest(ranges) span, generate_series(lower(span), least(upper(span) - 1, lower(span) + page_size)) sequence LIMIT page_size);
    WHEN action IN ('redrive', 'discard') THEN
        RETURN ARRAY(
            SELECT in_span.sequence FROM unnest(ranges) span CROSS JOIN LATERAL (
                SELECT dead.sequence FROM {rejected} dead
                WHERE dead.group_id = progress.group_id AND dead.partition = progress.partition AND dead.sequence >= lower(span) AND dead.sequence < upper(span)
                ORDER BY dead.sequence LIMIT page_size
            ) in_span LIMIT page_size);
    WHEN keys IS NOT NULL THEN
        RETURN ARRAY(
            SELECT queued.sequence FROM (SELECT DISTINCT {lane_of}(progress.group_id, progress.partition, key) AS lane FROM unnest(keys) key) wanted
            CROSS JOIN LATERAL (SELECT * FROM {events_in_lane}(progress, wanted.lane, lower(ranges)) LIMIT page_size) queued
            ORDER BY queued.sequence LIMIT page_size);
    ELSE
        RETURN ARRAY(
            SELECT in_span.sequence FROM unnest(ranges) span CROSS JOIN LATERAL (
                SELECT queued.sequence FROM {queued} queued
                WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition
                  AND queued.sequence >= lower(span) AND queued.sequence < upper(span)
                ORDER BY queued.sequence LIMIT page_size
            ) in_span LIMIT page_size);
    END CASE;
END $$;

CREATE OR REPLACE FUNCTION {repair_queued}(INOUT progress {cursors}, now bigint, action text, selected bigint[], OUT changed bigint) LANGUAGE plpgsql AS $$
DECLARE
    gives_up  CONSTANT boolean := action IN ('give_up', 'give_up_in_flight');
    sequences bigint[];
    repaired  {queued}[];
BEGIN
    SELECT count(*), array_agg(event.sequence),
           array_agg({queued_row}(
               progress, event.sequence, event.lane, due => least(event.due, now), attempts => event.attempts, strikes => event.strikes,
               is_held => event.is_held, is_woken => event.is_held, is_given_up => event.is_given_up,
               reason => CASE WHEN gives_up AND event.reason = '' THEN 'given up by hand' ELSE event.reason END))
    INTO changed, sequences, repaired
    FROM unnest(selected) AS wanted(sequence)
    CROSS JOIN LATERAL (
        SELECT * FROM {queued} queued
        WHERE queued.group_id = progress.group_id AND queued.partition = progress.partition AND queued.sequence = wanted.sequence LIMIT 1
    ) event
    WHERE gives_up OR (event.is_held AND NOT event.is_woken) OR (action = 'retry_now' AND event.attempts > 0 AND event.due > now);
    IF gives_up THEN
        PERFORM {add_dead_letters}(now, repaired);
        progress := {change_queued}(progress, now, removed => sequences, added => NULL);
    ELSE
        progress := {change_queued}(progress, now, removed => sequences, added => repaired);
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {repair_events}(
    of_stream bigint, of_group bigint, in_partition integer, test_time bigint, action text, ranges int8multirange, keys text[],
    OUT changed bigint, OUT through bigint)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    page_size CONSTANT integer := 1000;
    progress  {cursors} := {lock_for_repair}(of_group, in_partition);
    now       CONSTANT bigint := {store_time}(test_time);
    page      bigint[];
    selected  bigint[];
    repaired  record;
BEGIN
    IF progress.group_id IS NULL THEN
        RETURN;
    END IF;
    page := {select_for_repair}(of_stream, progress, action, ranges, keys, page_size);
    through := page[page_size]; -- null unless the page is full
    selected := ARRAY(SELECT sequence FROM unnest(page) sequence WHERE ranges @> sequence); -- with keys, the page may have others, too
    CASE
    WHEN action = 'discard' THEN
        PERFORM {delete_dead_letters}(of_group, in_partition, selected);
        changed := cardinality(selected);
    WHEN action IN ('replay', 'redrive') THEN
        PERFORM {delete_dead_letters}(of_group, in_partition, selected);
        DELETE FROM {in_flight} lease WHERE lease.sequence = ANY (selected) AND lease.group_id = of_group AND lease.partition = in_partition;
        progress := {change_queued}(progress, now, removed => selected, added => {queued_from_log}(of_stream, progress, selected));
        changed := cardinality(selected);
    ELSE
        repaired := {repair_queued}(progress, now, action, selected);
        progress := repaired.progress;
        changed := repaired.changed;
        IF action = 'give_up_in_flight' THEN -- only up to through, because the next step covers the others. A null sets no bound
            changed := changed + {give_up_leases}(progress, now, ranges * int8multirange(int8range(0, through, '[]')));
        END IF;
    END CASE;
    IF changed > 0 THEN
        PERFORM {save_cursor}(progress), {write_stand_in}(progress, {lowest_open}(progress));
    END IF;
END $$;

CALL {set_search_path}($n${repair_events}$n$);

CREATE OR REPLACE FUNCTION {return_events}(
    progress {cursors}, now bigint, ended {in_flight}[],
    sequences bigint[], claims bigint[], outcomes text[], delays bigint[], reasons text[], held_flags boolean[])
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    default_attempts CONSTANT integer := 25;         -- must equal changes.DefaultMaxAttempts in Go
    largest_count    CONSTANT integer := 2147483646; -- so that attempts + 1 cannot overflow
    max_attempts     bigint;                         -- negative if there is no limit
    to_queue         {queued}[];
    dead             {queued}[];
BEGIN
    SELECT coalesce(nullif((g.config ->> 'max_attempts')::bigint, 0), default_attempts) INTO max_attempts FROM {groups} g WHERE g.id = progress.group_id;
    SELECT array_agg(returned.event) FILTER (WHERE NOT returned.is_dead), array_agg(returned.event) FILTER (WHERE returned.is_dead) INTO to_queue, dead
    FROM (
        SELECT lease.is_given_up OR settlement.outcome = 'reject' OR (settlement.outcome = 'retry' AND attempt.is_last) AS is_dead,
               {queued_row}(
                   progress, lease.sequence, lease.lane,
                   due => CASE WHEN settlement.delay > 0 THEN now + settlement.delay ELSE 0 END, -- 0 is at once
                   attempts => least(lease.attempts + attempt.has_failed::integer, largest_count),
                   strikes => CASE WHEN settlement.outcome = 'release' THEN lease.strikes ELSE 0 END,
                   is_held => settlement.is_held AND settlement.delay > 0,
                   reason => CASE WHEN lease.is_given_up THEN 'given up by hand'
                                  WHEN settlement.outcome = 'release' THEN lease.reason
                                  ELSE settlement.reason END) AS event
        FROM unnest(sequences, claims, outcomes, delays, reasons, held_flags) AS settlement(sequence, claim, outcome, delay, reason, is_held)
        JOIN unnest(ended) lease ON lease.sequence = settlement.sequence AND lease.claim = settlement.claim
        CROSS JOIN LATERAL (
            SELECT lease.is_given_up OR settlement.outcome IN ('retry', 'reject') AS has_failed,
                   max_attempts > 0 AND lease.attempts + 1 >= max_attempts AS is_last
        ) attempt
        WHERE settlement.outcome <> 'acknowledge'
    ) returned;
    PERFORM {add_dead_letters}(now, dead);
    IF to_queue IS NOT NULL THEN
        PERFORM {save_cursor}({change_queued}(progress, now, removed => NULL, added => to_queue));
    END IF;
END $$;

CREATE OR REPLACE FUNCTION {seek_cursor}(of_stream bigint, of_group bigint, in_partition integer, test_time bigint, after bigint) RETURNS boolean
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    before     CONSTANT {cursors} := {lock_for_repair}(of_group, in_partition);
    progress   {cursors}; -- the new row. Its times stay null: there is nothing to wait for
    still_open bigint[];
BEGIN
    IF before.group_id IS NULL THEN
        RETURN false;
    END IF;
    progress.group_id := of_group;
    progress.partition := in_partition;
    progress.has_key_order := before.has_key_order;
    progress.missed := 0;
    progress.queued_count := 0;
    progress.failed_count := 0;
    progress.put_off_count := 0;
    progress.cursor := greatest(after, (SELECT log.first_sequence - 1 FROM {find_partition}(of_stream, in_partition) log));

    still_open := ARRAY(SELECT event.sequence FROM {open_between}(before, after + 1, progress.cursor) event);
    PERFORM {clear_cursor}(before, with_queued => true);
    DELETE FROM {rejected} dead WHERE dead.group_id = of_group AND dead.partition = in_partition AND dead.sequence > progress.cursor;
    progress := {change_queued}(progress, {store_time}(test_time), removed => NULL, added => {queued_from_log}(of_stream, progress, still_open));
    PERFORM {save_cursor}(progress), {write_stand_in}(progress, progress.first_queued);
    RETURN true;
END $$;

CALL {set_search_path}($n${seek_cursor}$n$);

CREATE OR REPLACE FUNCTION {settle_events}(
    of_group bigint, in_partition integer, test_time bigint, sequences bigint[], claims bigint[], afters bigint[],
    outcomes text[], delays bigint[], reasons text[], held_flags boolean[])
RETURNS TABLE (refused bigint, refused_claim bigint, problem text) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    only_acks CONSTANT boolean := outcomes IS NULL;
    progress  {cursors};
    early     bigint[] := '{}';
    ended     {in_flight}[];
BEGIN
    IF NOT only_acks THEN
        progress := {lock_cursor}(of_group, in_partition, may_wait => true);
        PERFORM set_config('synchronous_commit', 'off', true);
    END IF;
    IF afters IS NOT NULL THEN
        early := {find_early}(of_group, in_partition, sequences, claims, afters, outcomes);
    END IF;
    WITH deleted AS (
        DELETE FROM {in_flight} lease
        WHERE lease.sequence = ANY (sequences) AND lease.group_id = of_group AND lease.partition = in_partition AND lease.sequence <> ALL (early)
          -- The claim must match. IS TRUE keeps this test from becoming a join, so that the DELETE walks the primary key in ascending order.
          AND ((lease.sequence, lease.claim) IN (SELECT * FROM unnest(sequences, claims))) IS TRUE
          -- An event that an operator has given up cannot be acknowledged.
          AND (NOT lease.is_given_up OR (lease.sequence, lease.claim) IN (
              SELECT settlement.sequence, settlement.claim FROM unnest(sequences, claims, outcomes) AS settlement(sequence, claim, outcome)
              WHERE settlement.outcome <> 'acknowledge'))
        RETURNING lease
    )
    SELECT array_agg(deleted.lease) INTO ended FROM deleted;
    IF NOT only_acks AND ended IS NOT NULL THEN
        PERFORM {return_events}(progress, {store_time}(test_time), ended, sequences, claims, outcomes, delays, reasons, held_flags);
    END IF;
    IF cardinality(ended) = cardinality(sequences) THEN
        RETURN;
    END IF;
    RETURN QUERY SELECT * FROM {explain_refusals}(of_group, in_partition, sequences, claims, ended);
END $$;

CALL {set_search_path}($n${settle_events}$n$);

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

CREATE OR REPLACE FUNCTION {sweep_group}(of_group bigint, now bigint) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    progress {cursors};
BEGIN
    FOR progress IN SELECT * FROM {cursors} stored WHERE stored.group_id = of_group AND stored.sweep_at <= now FOR UPDATE SKIP LOCKED LOOP
        PERFORM set_config('synchronous_commit', 'off', true);
        progress := {sweep_leases}(progress);
        PERFORM {save_cursor}(progress);
        IF NOT {needs_sweep}(progress, now) THEN
            PERFORM {refresh_stand_in}(progress);
        END IF;
    END LOOP;
END $$;

CALL {set_search_path}($n${sweep_group}$n$);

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
