-- Returns the IDs of the deleted streams and groups whose rows are still to be removed. So any process can finish an
-- interrupted deletion. $1 limits that to one stream, or is null.
-- Callers: removeDeleted in deletion.go.

SELECT ARRAY(SELECT s.id FROM {streams} s WHERE s.name IS NULL AND ($1::bigint IS NULL OR s.id = $1::bigint)),
       ARRAY(SELECT g.id FROM {groups} g WHERE g.name IS NULL AND ($1::bigint IS NULL OR g.stream_id = $1::bigint))
