-- commit_event acknowledges an event inside the user's transaction by deleting its lease. It fails the transaction if
-- the lease is lost or given up, or if the earlier event named by after (0 for none) is still unfinished. The trigger
-- commit_noted and pgxTransactor call it just before the commit. If that trigger wouldn't fire, note_acks calls it
-- immediately, and the lease stays locked for the rest of the transaction.
--
-- The DELETE provides fencing at every isolation level, because PostgreSQL refuses to delete a row that has changed
-- since the snapshot. The earlier event isn't checked at SERIALIZABLE, where that read would make handlers fail each
-- other.
--
-- The error names a constraint, so that Go can tell a lost lease from other serialization failures.
--
-- Locks: the lease.
CREATE OR REPLACE FUNCTION {commit_event}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint, after bigint)
RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    DELETE FROM {in_flight} lease
    WHERE lease.sequence = with_sequence AND lease.group_id = of_group AND lease.partition = in_partition
      AND lease.claim = with_claim AND NOT lease.is_given_up;
    IF NOT FOUND OR (after <> 0 AND current_setting('transaction_isolation') <> 'serializable' AND {is_open}(of_group, in_partition, after)) THEN
        RAISE EXCEPTION 'the lease of event % in partition % was lost before the commit', with_sequence, in_partition
        USING ERRCODE = 'serialization_failure', CONSTRAINT = (parse_ident($n${=lease_held}$n$))[1],
              HINT = 'Return the error from the handler. The event is delivered again.';
    END IF;
END $$;

CALL {set_search_path}($n${commit_event}$n$);
