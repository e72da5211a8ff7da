-- has_leases reports whether a group has a lease in a partition, valid or expired. The polls, and cursors_with_work,
-- decide with it whether a partition needs a fetch.
-- Locks: none.
CREATE OR REPLACE FUNCTION {has_leases}(progress {cursors}) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM {leases_in}(progress));
END $$;
