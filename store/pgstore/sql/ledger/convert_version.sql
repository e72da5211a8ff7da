-- Returns a fingerprint of everything that a switch copies. The switch reads it before copying and again under its
-- locks, so any change that doesn't alter the fingerprint would be lost. In the row layout, every change to a queued
-- event also updates its cursor.
-- Callers: queueVersion in ledger_convert.go.

SELECT concat_ws(' ', g.in_rows, g.config ->> 'ordering',
                 ARRAY(SELECT l.version FROM {ledgers} l WHERE l.group_id = g.id ORDER BY l.partition),
                 ARRAY(SELECT c.xmin::text FROM {cursors} c WHERE c.group_id = g.id AND g.in_rows ORDER BY c.partition))
FROM {groups} g WHERE g.id = $1::bigint AND g.name IS NOT NULL
