-- has_events reports whether a fetch may find new events, or queued events that are due by until, in a partition whose
-- log ends at last_sequence. After a change of ordering, any queued event may be due. A false positive costs only a
-- needless lock, but after a false negative no fetch visits the partition.
-- Locks: none.
CREATE OR REPLACE FUNCTION {has_events}(progress {cursors}, last_sequence bigint, ordering text, until bigint) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
    SELECT (progress.cursor < last_sequence
            OR {has_due_queue}(progress, until)
            OR (progress.queued_count > 0 AND {needs_reorder}(progress, ordering))) IS TRUE
$$;
