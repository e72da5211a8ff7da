-- count_for_view wraps count_open for the lag view. A view reads tables with its owner's privileges but calls functions
-- with the reader's, and the reader may have no access to any table. This function therefore runs as its owner.
--
-- Any role may call it, so the caller must prove that it can read the ledgers table, as the view can. The proof is
-- token, a random number in the group's row there, which no view, lock or notification may ever reveal.
-- Checking the session's role instead would lock out the readers of users' own views and functions on top of lag.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {count_for_view}(of_group bigint, in_partition integer, token bigint, config jsonb, now bigint)
RETURNS TABLE (
    cursor bigint, lowest bigint, in_flight bigint, retrying bigint, behind bigint, waiting_for_time bigint,
    waiting_for_key bigint, estimated boolean)
LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 1 SET enable_seqscan = off SET jit = off AS $$
DECLARE
    given_token ALIAS FOR token;
BEGIN
    IF EXISTS (SELECT FROM {ledgers} l WHERE l.group_id = of_group AND l.partition = in_partition AND l.token = given_token) THEN
        RETURN QUERY
        SELECT c.cursor, c.lowest, c.in_flight, c.retrying, c.behind, c.waiting_for_time, c.waiting_for_key, c.estimated
        FROM {count_open}(of_group, in_partition, config, now) c;
    END IF;
END $$;

CALL {set_search_path}($n${count_for_view}$n$);
