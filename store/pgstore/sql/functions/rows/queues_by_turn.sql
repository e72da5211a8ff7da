-- queues_by_turn returns queues of a partition in the order in which fetches serve them. It returns those with a turn
-- from from_turn to to_turn, and of one kind: the delayed ones, which wait for a time, or the others; see
-- update_queues.
--
-- PostgreSQL inlines it, so a caller's LIMIT ends the scan. "turn >= 0" selects the partial index queues_turn, whose order the ORDER BY must follow.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {queues_by_turn}(progress {cursors}, delayed boolean, from_turn bigint, to_turn bigint DEFAULT 9223372036854775807)
RETURNS SETOF {queues} LANGUAGE sql STABLE AS $$
    SELECT * FROM {queues} queue
    WHERE queue.group_id = progress.group_id AND queue.partition = progress.partition AND queue.is_delayed = delayed
      AND queue.turn >= 0 AND queue.turn BETWEEN from_turn AND to_turn
    ORDER BY queue.turn, queue.first_sequence
$$;
