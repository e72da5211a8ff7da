-- find_renewal reads a lease's renewal, if it has one. Like find_cursor, it starts at the row's newest version.
-- Locks: none.
CREATE OR REPLACE FUNCTION {find_renewal}(progress {cursors}, with_sequence bigint, with_claim bigint) RETURNS SETOF {renewals}
LANGUAGE sql STABLE AS $$
    SELECT * FROM {renewals} renewal
    WHERE renewal.group_id = progress.group_id AND renewal.partition = progress.partition
      AND renewal.sequence BETWEEN with_sequence AND with_sequence AND renewal.claim = with_claim
    ORDER BY renewal.sequence DESC LIMIT 1
$$;
