-- queues_by_turn returns a partition's delayed or ready queues (see update_queues) with turns from from_turn to
-- to_turn, in the order in which fetches serve them.
--
-- PostgreSQL inlines it, so a caller's LIMIT ends the scan. "turn >= 0" selects the partial index queues_turn, which
-- the ORDER BY must match.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {queues_by_turn}(progress {cursors}, delayed boolean, from_turn bigint, to_turn bigint DEFAULT 9223372036854775807)
RETURNS SETOF {queues} LANGUAGE sql STABLE AS $$
    SELECT * FROM {queues} queue
    WHERE queue.group_id = progress.group_id AND queue.partition = progress.partition AND queue.is_delayed = delayed
      AND queue.turn >= 0 AND queue.turn BETWEEN from_turn AND to_turn
    ORDER BY queue.turn, queue.first_sequence
$$;
