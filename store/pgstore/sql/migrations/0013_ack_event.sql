-- While an old snapshot is open, the index has many versions of a ledger, and the present one is usually last. BETWEEN and ORDER BY make the
-- statements below begin there.

-- ack_event does what ack_events does, for the usual case and at half the cost. It returns the cursor in 8 bytes, and then the ledger. If
-- the group is missing or the event was noted before, it changes nothing and returns null.
CREATE FUNCTION {ack_event}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint) RETURNS bytea LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    result bytea;
BEGIN
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        PERFORM FROM {ledgers} l WHERE l.group_id = of_group AND l.partition = in_partition FOR UPDATE;
    END IF;
    INSERT INTO {acked} (group_id, partition, sequence, claim, taken)
    SELECT of_group, in_partition, with_sequence, with_claim, l.taken FROM {ledgers} l
    WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1
    ON CONFLICT DO NOTHING;
    IF FOUND THEN
        SELECT int8send(l.cursor) || l.ledger INTO result FROM {ledgers} l
        WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1;
    END IF;
    RETURN result;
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
        CROSS JOIN LATERAL {ledger_runs}(nullif(l.ledger, '')) r
        WHERE l.group_id = NEW.group_id AND l.partition = NEW.partition
          AND NEW.sequence BETWEEN r.from_sequence AND r.to_sequence AND r.claim = lpad(to_hex(NEW.claim), 16, '0')
    ) THEN
        RAISE EXCEPTION 'the lease of event % in partition % was lost before the commit', NEW.sequence, NEW.partition
        USING ERRCODE = 'serialization_failure', HINT = 'Return the error from the handler. The event is delivered again.';
    END IF;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${ack_event}$n$, $n${check_acked}$n$);

INSERT INTO {migrations} (version) VALUES (-13);
