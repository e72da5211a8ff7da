-- raise_moved raises the stream's low-water mark to its candidate, and makes last_serial the next candidate, unless an
-- older transaction may still commit a lower serial. docs/design/transactions.md explains the mark, with an example.
--
-- move_events calls this function under its advisory lock, and before it has a transaction ID. events is the size of
-- its batch, and determines the probability of reading pg_locks.
CREATE OR REPLACE FUNCTION {raise_moved}(of_stream bigint, mark {moved}, last_serial bigint, events integer) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF mark.writer >= pg_snapshot_xmin(pg_current_snapshot()) AND mark.writer < pg_snapshot_xmax(pg_current_snapshot()) THEN
        -- An older transaction is open. It matters only if it has appended events. That is expensive to find out, so it is done seldom.
        IF random() * 200 > events THEN
            RETURN;
        END IF;
        PERFORM FROM pg_locks l GROUP BY l.virtualtransaction
        HAVING bool_or(l.relation = $n${pending}$n$::regclass AND l.mode = 'RowExclusiveLock')
           AND bool_or(l.mode = 'ExclusiveLock' AND age(l.transactionid) > age(xid(mark.writer)));
        IF FOUND THEN
            RETURN;
        END IF;
    END IF;
    PERFORM FROM {streams} s WHERE s.id = of_stream FOR KEY SHARE;
    IF FOUND THEN
        DELETE FROM {moved} m WHERE m.stream_id = of_stream AND m.candidate = mark.candidate;
        INSERT INTO {moved} (stream_id, through, candidate, writer)
        SELECT of_stream, least(coalesce(mark.candidate, 0), w.serial - 1), last_serial, pg_current_xact_id()
        FROM {pending} w WHERE w.stream_id = of_stream AND w.serial > coalesce(mark.through, 0) ORDER BY w.serial LIMIT 1;
    END IF;
END $$;
