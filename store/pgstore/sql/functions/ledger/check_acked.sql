-- check_acked is a deferred trigger that fails a commit unless the ledger still has the lease that a note acknowledges.
-- Its shared advisory lock stops leases from being revoked until the commit completes, without blocking other commits.
-- The note's taken column says what is already known about the lease:
--
--     0 or more  the ledger had the lease when its taken counter had this value
--     -1         nothing; an earlier release wrote the note
--     -2         nothing
--     -3         the ledger has the lease in the transaction's snapshot; see note_in_snapshot
--
-- The counter is incremented whenever leases may be revoked (ledger_notes.go). has_lease explains the formula for the
-- leases column.
--
-- Setting search_path on every call would be slow, so the function is built with schema-qualified names instead.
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
