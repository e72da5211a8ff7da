-- count_for_view is count_open for the view lag. A view reads tables with the rights of its owner, but calls functions
-- with those of its reader, who may have no right on any table. So this function runs as its owner.
--
-- Each role may call it, so the caller must prove that it can read the table ledgers, as the view can. The token is the
-- present version of the ledger, a random number; see write_stand_in. No view, lock or notification may ever show it.
-- A check of the session's role would instead refuse the readers of your own views and functions on top of lag.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {count_for_view}(of_group bigint, in_partition integer, token bigint, config jsonb, now bigint)
RETURNS TABLE (
    cursor bigint, lowest bigint, in_flight bigint, retrying bigint, behind bigint, waiting_for_time bigint,
    waiting_for_key bigint, estimated boolean)
LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 1 SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF EXISTS (SELECT FROM {ledgers} l WHERE l.group_id = of_group AND l.partition = in_partition AND l.version = token) THEN
        RETURN QUERY
        SELECT c.cursor, c.lowest, c.in_flight, c.retrying, c.behind, c.waiting_for_time, c.waiting_for_key, c.estimated
        FROM {count_open}(of_group, in_partition, config, now) c;
    END IF;
END $$;

CALL {set_search_path}($n${count_for_view}$n$);
