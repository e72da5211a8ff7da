-- Returns a text that changes with all that a switch copies. The switch reads it before the copy, and again under its
-- locks. A change that the text misses is lost. In rows, each change of a queued event also writes its cursor.
-- Callers: queueVersion in ledger_convert.go.

SELECT concat_ws(' ', g.in_rows, g.config ->> 'ordering',
                 ARRAY(SELECT l.version FROM {ledgers} l WHERE l.group_id = g.id ORDER BY l.partition),
                 ARRAY(SELECT c.xmin::text FROM {cursors} c WHERE c.group_id = g.id AND g.in_rows ORDER BY c.partition))
FROM {groups} g WHERE g.id = $1::bigint AND g.name IS NOT NULL
