-- count_idle_backlog estimates, for count_open's statistics, how many events are queued behind those that a fetch could
-- lease now. Those events are waiting for a handler rather than for their key. slots is how many events of one key may
-- be handled at once, and each queue counts in proportion to its free slots.
--
-- More processes can't speed up a single hot key, even though it looks idle between an acknowledgement and the next
-- fetch. A queue therefore counts no more events than the second longest queue has, or than its spare slots can use.
--
-- It reads the same queues that count_queued samples.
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
