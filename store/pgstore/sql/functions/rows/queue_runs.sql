-- queue_runs carries over a partition's unfinished events when its group switches from ledgers to rows. Each run is a
-- range of events in the same state (queuedRun in Go), and becomes one row in queued per event. missed counts the
-- events that were trimmed before the group read them.
--
-- Call it between add_cursors and start_rows. An earlier release calls it after start_rows instead, in which case it
-- also writes the stand-in ledger. The group has no leases yet, so its first queued event is its lowest unfinished one.
--
-- Locks: the cursor, which no other transaction sees yet.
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
