-- Removes the row of a deleted stream once its groups are gone. Foreign keys take its rows in moved and time_marks
-- along. It must be the last step, because deleted_find.sql finds an interrupted deletion by this row.
-- Callers: removeDeleted in deletion.go.

DELETE FROM {streams} s WHERE s.id = $1::bigint AND NOT EXISTS (SELECT FROM {groups} g WHERE g.stream_id = s.id)
