-- has_leases reports whether a group has any lease in a partition, valid or expired.
-- Locks: none.
CREATE OR REPLACE FUNCTION {has_leases}(progress {cursors}) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM {leases_in}(progress));
END $$;
