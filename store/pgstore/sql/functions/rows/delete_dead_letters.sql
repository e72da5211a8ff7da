-- delete_dead_letters deletes any dead letters with these sequences.
--
-- It finds the rows by ctid, which is fast even with bad statistics (TestRedriveManyDeadLetters). ctids aren't unique
-- in a partitioned table, so it also compares the primary key (TestPartitionedTablesKeepOtherRows), using "+ 0" and IS
-- TRUE to keep the planner off that index.
--
-- Locks: the caller has locked the cursor; a trigger then locks the count of dead letters.
CREATE OR REPLACE FUNCTION {delete_dead_letters}(of_group bigint, in_partition integer, sequences bigint[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM {rejected} dead
    WHERE dead.group_id + 0 = of_group AND dead.partition + 0 = in_partition
      AND dead.ctid = ANY (ARRAY(
          SELECT (SELECT match.ctid FROM {rejected} match
                  WHERE match.group_id = of_group AND match.partition = in_partition AND match.sequence = wanted.sequence LIMIT 1)
          FROM unnest(sequences) AS wanted(sequence)))
      AND (dead.sequence IN (SELECT unnest(sequences))) IS TRUE;
END $$;
