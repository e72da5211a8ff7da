-- Locks a group until its switch commits, so that its document can't change after the final check of
-- convert_version.sql. lock.sql follows, because deletions also lock the group before its ledgers.
-- Callers: queueLocks in ledger_convert.go.

SELECT 1 FROM {groups} g WHERE g.id = $1::bigint FOR NO KEY UPDATE
