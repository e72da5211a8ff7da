-- refresh_stand_in calls write_stand_in, unless the ledger is locked. Because it reads all leases, it runs only after a
-- sweep that found none expired, which happens about once per lease duration.
-- Locks: the caller has locked the cursor. The ledger comes first in the lock order, so this must not wait for it.
CREATE OR REPLACE FUNCTION {refresh_stand_in}(progress {cursors}) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM {ledgers} summary WHERE summary.group_id = progress.group_id AND summary.partition = progress.partition FOR UPDATE SKIP LOCKED;
    IF FOUND THEN
        PERFORM {write_stand_in}(progress, {lowest_open}(progress));
    END IF;
END $$;
