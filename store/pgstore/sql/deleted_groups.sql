-- Marks the groups of all deleted streams as deleted; deleted_ledgers.sql follows in the same transaction. The cleanup
-- runs it again, because another process may have created a group during the deletion.
-- Callers: queueDisable in deletion.go.

UPDATE {groups} g SET name = NULL
WHERE g.name IS NOT NULL AND g.stream_id = ANY (ARRAY(SELECT s.id FROM {streams} s WHERE s.name IS NULL))
