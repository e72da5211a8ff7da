-- find_cursor reads a group's row in cursors, which holds its progress in one partition.
--
-- While an old snapshot is open, the index has many versions of the row, and the current one is usually last. BETWEEN
-- and ORDER BY make the search start there, whereas "=" would visit all the dead versions first. Statements that lock
-- or update the row use the same trick. Callers must turn off bitmap scans or sorts, because the planner otherwise
-- prefers to fetch and sort all the versions once the table consists mostly of dead rows.
--
-- Locks: none.
CREATE OR REPLACE FUNCTION {find_cursor}(of_group bigint, in_partition integer) RETURNS SETOF {cursors} LANGUAGE sql STABLE AS $$
    SELECT * FROM {cursors} stored
    WHERE stored.group_id = of_group AND stored.partition BETWEEN in_partition AND in_partition ORDER BY stored.partition DESC LIMIT 1
$$;
