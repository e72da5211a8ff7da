-- check_acked makes a commit fail unless the ledger has the lease. Until the commit is complete, the lock keeps others from taking leases away.
-- It does not keep out other commits. If a note has taken = -1, nobody has checked its lease yet.
-- To set search_path at each call would take long, so the names have their schema.
DO $do$
DECLARE
    ledgers text := (pg_identify_object('pg_class'::regclass, $n${ledgers}$n$::regclass, 0)).identity;
    runs    text := regexp_replace((pg_identify_object('pg_proc'::regclass, $n${ledger_runs}$n$::regproc, 0)).identity, '[(][^(]*$', '');
    split   text := regexp_replace((pg_identify_object('pg_proc'::regclass, $n${split_ledger}$n$::regproc, 0)).identity, '[(][^(]*$', '');
BEGIN
EXECUTE $name$CREATE OR REPLACE FUNCTION {check_acked}()$name$ || format($body$ RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    IF NEW.taken < 0 AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN -- see ack_events
        PERFORM FROM %1$s l WHERE l.group_id = NEW.group_id AND l.partition = NEW.partition FOR UPDATE;
    END IF;
    PERFORM pg_advisory_xact_lock_shared(TG_RELID::integer, NEW.group_id::integer);
    IF (SELECT l.taken = NEW.taken OR l.leases @> (((l.version # NEW.claim) >> 2) + NEW.sequence) FROM %1$s l
        WHERE l.group_id = NEW.group_id AND l.partition BETWEEN NEW.partition AND NEW.partition ORDER BY l.partition DESC LIMIT 1) THEN
        RETURN NULL; -- this is the usual case, so PostgreSQL seldom has to plan and run what follows
    END IF;
    IF NOT EXISTS (
        SELECT FROM %1$s l
        CROSS JOIN LATERAL %2$s((%3$s(l.ledger)).runs) r
        WHERE l.group_id = NEW.group_id AND l.partition = NEW.partition
          AND NEW.sequence BETWEEN r.from_sequence AND r.to_sequence AND r.claim = lpad(to_hex(NEW.claim), 16, '0')
    ) THEN
        RAISE EXCEPTION 'the lease of event %% in partition %% was lost before the commit', NEW.sequence, NEW.partition
        USING ERRCODE = 'serialization_failure', CONSTRAINT = TG_NAME, HINT = 'Return the error from the handler. The event is delivered again.';
    END IF;
    RETURN NULL;
END $$ $body$, ledgers, runs, split);
END $do$;
