-- Lets transactions acknowledge the events of every group in lease rows. A process of an earlier release that is still
-- running looks for those rows only if the ledger's version is negative.
UPDATE {ledgers} SET version = -version WHERE group_id > 0 AND version > 0;

-- This record made such a process create its groups with positive versions.
DELETE FROM {limits} WHERE group_id = -2 AND id = 0;

INSERT IGNORE INTO {migrations} (version) VALUES (12);
