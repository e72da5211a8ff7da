-- needs_reorder reports whether order per key was turned on or off, and reorder_queues has not yet adapted all queues
-- of a partition. Ordering is its present setting.
CREATE OR REPLACE FUNCTION {needs_reorder}(progress {cursors}, ordering text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.has_key_order <> (ordering = 'key') OR progress.reorder_from IS NOT NULL
$$;
