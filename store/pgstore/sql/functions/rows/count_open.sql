-- count_open returns the numbers behind rheo.PartitionInfo for a group in one partition, or no row if the group has no
-- cursor there. config is the group's settings. An event whose lease has expired counts as ready, because the next
-- fetch may take it over.
--
--     cursor     the last event that the group has reached
--     missed     events that were removed from the log before the group read them
--     lowest     the lowest open event, or null
--     in_flight  events with a valid lease
--     retrying   all other open events, split (perhaps by estimate) into ready, waiting_for_time and waiting_for_key
--     behind     the retrying events queued with no failure or due time, such as behind an event with the same key
--     put_off    the retrying events queued with a due time but no failure, such as after a release with a delay
--
-- openCounts in Go and the lag view (through count_for_view) read the columns by name.
--
-- Locks: none.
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
    slots        integer;
    idle_backlog bigint;
    has_key_rate CONSTANT boolean := coalesce((config -> 'rate_per_key' ->> 'events')::integer > 0, false);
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
        slots := CASE WHEN progress.has_key_order THEN 1 ELSE (config ->> 'max_per_key')::integer END;
        -- If keys are waiting for their rate, those that look idle will do so, too, as soon as a fetch comes to them.
        IF slots > 0 AND NOT (has_key_rate AND EXISTS (SELECT FROM {queues_by_turn}(progress, true, now))) THEN
            idle_backlog := least({count_idle_backlog}(progress, slots), progress.queued_count - ready_queued - waiting_for_time);
            ready_queued := ready_queued + idle_backlog;
            estimated := estimated OR idle_backlog > 0;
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
