-- needs_reorder reports whether order per key has been turned on or off, and reorder_queues hasn't adapted all of the
-- partition's queues yet. ordering is the current setting.
CREATE OR REPLACE FUNCTION {needs_reorder}(progress {cursors}, ordering text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT progress.has_key_order <> (ordering = 'key') OR progress.reorder_from IS NOT NULL
$$;
