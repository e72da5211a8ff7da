-- refresh_stand_in calls write_stand_in, unless the ledger is locked. It reads all leases, so it follows only a sweep
-- that has found no expired one. That happens about once per lease duration.
-- Locks: the caller has locked the cursor. Others lock the ledger first, so this function must not wait for it.
CREATE OR REPLACE FUNCTION {refresh_stand_in}(progress {cursors}) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM {ledgers} summary WHERE summary.group_id = progress.group_id AND summary.partition = progress.partition FOR UPDATE SKIP LOCKED;
    IF FOUND THEN
        PERFORM {write_stand_in}(progress, {lowest_open}(progress));
    END IF;
END $$;
