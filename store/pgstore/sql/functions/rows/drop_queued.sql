-- drop_queued is a trigger that removes a deleted group's queued events. It finds any only when the group was deleted
-- by an earlier release that doesn't know these tables. This release removes them beforehand, in small steps.
-- Locks: none that others need.
CREATE OR REPLACE FUNCTION {drop_queued}() RETURNS trigger LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    DELETE FROM {queued} queued WHERE queued.group_id = OLD.id;
    DELETE FROM {queues} queue WHERE queue.group_id = OLD.id;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${drop_queued}$n$);
