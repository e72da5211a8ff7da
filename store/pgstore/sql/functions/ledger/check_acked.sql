-- check_acked makes a commit fail unless the ledger has the lease of a note. Until the commit is complete, the advisory lock keeps others from
-- taking leases away. It does not keep out other commits. The column taken of the note says what is known about the lease:
--
--     0 or more  the ledger had the lease when its counter had this value
--     -1         nothing, and a process of an older version has written the note
--     -2         nothing
--     -3         the ledger has the lease in the snapshot of the transaction; see note_in_snapshot
--
-- To set search_path at each call would take long, so format gives the names their schema.
--
-- The counter is ledgers.taken, which rises when leases may be taken away (ledger_notes.go). The column leases has a
-- number for each leased event. has_lease explains its formula, which is also here, in is_early and in listLeases.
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
