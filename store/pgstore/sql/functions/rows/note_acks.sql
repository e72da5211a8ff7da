-- note_acks is the server side of AckTx. It checks each lease and inserts a row into the noted table, whose deferred
-- trigger commit_noted deletes the lease at commit. An open transaction therefore locks no lease, and doesn't block
-- takeovers, replays or erasures. Only a second transaction with the same lease waits, because its insert conflicts
-- with the note.
--
-- Each item has its lease's claim, and in after an event that must be finished first, or 0. The result lists only the
-- refused items, with the problem "lost", "given up" (by an operator) or "early" (after is unfinished). An earlier
-- event that this transaction has already noted counts as finished; it comes from the same fetch, so it has the same
-- claim. Noting the same lease twice gives "lost".
--
-- At SERIALIZABLE, more reads would make PostgreSQL widen its predicate locks to whole pages, and handlers would cause
-- each other serialization failures. At that level the function therefore ignores after, checks only the transaction's
-- first lease (remembered in rheo.has_acked), and leaves the others to the commit.
--
-- If the trigger wouldn't fire, for example because the transaction has disabled triggers, it deletes the lease
-- immediately.
--
-- Locks: none, except for the lease when the trigger is disabled.
CREATE OR REPLACE FUNCTION {note_acks}(of_group bigint, items jsonb)
RETURNS TABLE (refused_partition integer, refused bigint, refused_claim bigint, problem text) LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    is_serializable CONSTANT boolean := current_setting('transaction_isolation') = 'serializable';
    has_trigger     CONSTANT boolean := current_setting('session_replication_role') <> 'replica' AND EXISTS (
        SELECT FROM pg_trigger t
        WHERE t.tgrelid = $n${noted}$n$::regclass AND t.tgfoid = $n${commit_noted}$n$::regproc AND t.tgenabled IN ('O', 'A'));
    item            record;
BEGIN
    FOR item IN SELECT * FROM jsonb_to_recordset(items) AS given(partition integer, sequence bigint, claim bigint, after bigint) LOOP
        problem := NULL;
        IF NOT is_serializable THEN
            problem := {lease_problem}(of_group, item.partition, item.sequence, item.claim);
        ELSIF current_setting('rheo.has_acked', true) IS DISTINCT FROM 'on' THEN
            problem := {lease_problem}(of_group, item.partition, item.sequence, item.claim);
            PERFORM set_config('rheo.has_acked', 'on', true);
        END IF;
        IF problem IS NULL AND item.after <> 0 AND NOT is_serializable THEN
            SELECT 'early' INTO problem WHERE {is_open}(of_group, item.partition, item.after) AND NOT EXISTS (
                SELECT FROM {noted} note WHERE note.claim = item.claim AND note.sequence = item.after AND note.partition = item.partition);
        END IF;
        IF problem IS NULL AND NOT has_trigger THEN
            PERFORM {commit_event}(of_group, item.partition, item.sequence, item.claim, after => 0);
            CONTINUE;
        ELSIF problem IS NULL THEN
            INSERT INTO {noted} (group_id, partition, sequence, claim) VALUES (of_group, item.partition, item.sequence, item.claim)
            ON CONFLICT DO NOTHING;
            CONTINUE WHEN FOUND; -- it is noted
            problem := 'lost';   -- it had a note already
        END IF;
        RETURN QUERY VALUES (item.partition, item.sequence, item.claim, problem);
    END LOOP;
END $$;

CALL {set_search_path}($n${note_acks}$n$);
