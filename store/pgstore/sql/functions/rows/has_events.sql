-- has_events reports whether a fetch may find events in a partition whose log ends at last_sequence: new ones, or
-- queued ones that are due by the time until. After a change of the ordering, any queued event may be due.
--
-- A wrong "true" costs only a needless lock, but after a wrong "false" no fetch visits the partition. Locks: none.
CREATE OR REPLACE FUNCTION {has_events}(progress {cursors}, last_sequence bigint, ordering text, until bigint) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
    SELECT (progress.cursor < last_sequence
            OR {has_due_queue}(progress, until)
            OR (progress.queued_count > 0 AND {needs_reorder}(progress, ordering))) IS TRUE
$$;
