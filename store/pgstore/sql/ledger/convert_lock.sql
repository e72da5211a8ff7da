-- Locks a group until its layout switch commits, so that its settings can't change after the final check of
-- convert_version.sql. It precedes lock.sql, because deletions also lock the group before its ledgers.
-- Callers: queueLocks in ledger_convert.go.

SELECT 1 FROM {groups} g WHERE g.id = $1::bigint FOR NO KEY UPDATE
