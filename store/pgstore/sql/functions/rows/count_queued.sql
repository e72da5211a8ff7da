-- count_queued counts, for count_open's statistics, how many queued events could be leased now and how many are waiting
-- for a due time. The rest are waiting for earlier events with their key. max_per_key limits a key's leases.
--
-- To keep its cost constant, it reads only a sample of the queues. A queue is due unless it is delayed until a future
-- turn. Events outside the sample are estimated:
--
--   - Events that have failed or have a due time count as waiting for a time, unless 100 or more delayed queues are
--     due.
--   - The remaining events count as ready if 100 or more delayed queues, or 100 or more undelayed queues, are due.
--     Otherwise they count as waiting for their key.
--
-- Locks: none.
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
