-- count_idle_backlog serves the statistics of count_open; no fetch depends on it. While count_queued counts the events
-- that a fetch could lease now, this function estimates how many more are queued behind them. Those events are waiting
-- for a handler rather than for their key. Slots is how many events of one key may be handled at once, and each queue
-- counts with the share of its slots that is free.
--
-- More processes cannot speed up one hot key, which is also idle for a moment between an acknowledgement and the next
-- fetch. A queue therefore counts with no more events than the second longest has, or than its spare slots can use.
--
-- It reads the queues that count_queued samples.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {count_idle_backlog}(progress {cursors}, slots integer) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
DECLARE
    max_queues      CONSTANT integer := 100;
    events_per_slot CONSTANT integer := 100; -- as in estimateIdleBacklog of redisstore
BEGIN
    RETURN (
        SELECT coalesce(sum(greatest(
            least(sample.event_count * sample.room / slots, greatest(sample.second_longest, events_per_slot * (sample.room - 1)))
            - sample.room, 0)), 0)
        FROM (
            SELECT queue.event_count, slots - leased.events AS room,
                   nth_value(queue.event_count, 2) OVER (
                       ORDER BY queue.event_count DESC ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING) AS second_longest
            FROM (SELECT * FROM {queues_by_turn}(progress, false, progress.first_ready_turn) LIMIT max_queues) queue
            CROSS JOIN LATERAL (SELECT count(*) AS events FROM {leases_in_lane}(progress, queue.lane)) leased
            WHERE queue.lane >= 0 -- count_queued has counted all events without a key
        ) sample
        WHERE sample.room > 0
    );
END $$;
