-- change_waiting removes and adds waiting rows, provided that the ledger has with_version. It runs after the ledger's
-- compare-and-swap in the same transaction, so the rows change only if that swap succeeded. removed has the last
-- sequence of each row to remove.
CREATE OR REPLACE FUNCTION {change_waiting}(
    of_group bigint, in_partition integer, with_version bigint, of_set bigint, removed bigint[],
    firsts bigint[], lasts bigint[], lanes bigint[], ranks bigint[], turns bigint[], dues bigint[], attempts integer[], reasons text[]
) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    IF with_version = (SELECT l.version FROM {ledgers} l
                       WHERE l.group_id = of_group AND l.partition BETWEEN in_partition AND in_partition ORDER BY l.partition DESC LIMIT 1) THEN
        DELETE FROM {waiting} d
        WHERE d.ctid = ANY (ARRAY(SELECT (SELECT w.ctid FROM {waiting} w WHERE w.set_id = of_set AND w.last = n) FROM unnest(removed) AS n))
          AND d.set_id + 0 = of_set AND d.last + 0 = ANY (removed); -- see move_pending
        INSERT INTO {waiting} (set_id, group_id, partition, first, last, lane, rank, turn, due, attempt, reason)
        SELECT of_set, of_group, in_partition, a.* FROM unnest(firsts, lasts, lanes, ranks, turns, dues, attempts, reasons) a;
    END IF;
END $$;

CALL {set_search_path}($n${change_waiting}$n$);
