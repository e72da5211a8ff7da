-- lease_problem returns why the user's transaction can't acknowledge an event, or null if it can, so that AckTx fails
-- early rather than at commit. The reason is "lost" if no lease has with_claim any more, or "given up" if an operator
-- has asked to dead-letter the event.
--
-- At REPEATABLE READ and SERIALIZABLE, the snapshot may still show a lease that has ended, but PostgreSQL refuses to
-- lock such a row. The function therefore tries to lock the lease, and then raises and catches an exception to release
-- the lock.
--
-- Locks: none that last.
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
