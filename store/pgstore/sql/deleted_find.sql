-- Returns the IDs of deleted streams and groups that still have rows, so that any process can finish an interrupted
-- deletion. Unless $1 is null, it restricts the result to one stream.
-- Callers: removeDeleted in deletion.go.

SELECT ARRAY(SELECT s.id FROM {streams} s WHERE s.name IS NULL AND ($1::bigint IS NULL OR s.id = $1::bigint)),
       ARRAY(SELECT g.id FROM {groups} g WHERE g.name IS NULL AND ($1::bigint IS NULL OR g.stream_id = $1::bigint))
