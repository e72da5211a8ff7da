-- A deletion, too, locks the group before its ledgers.
SELECT 1 FROM {groups} g WHERE g.id = $1::bigint FOR NO KEY UPDATE
