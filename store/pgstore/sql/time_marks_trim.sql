-- Removes the time marks (store.TimeMark) of blocks that retention has removed. It follows time_marks_save.sql in its
-- transaction, and only frees space: a search measures a missing mark again.
-- Callers: SaveMarks in search.go.

DELETE FROM {time_marks} m
WHERE m.stream_id = $1::bigint AND m.partition = $2::integer
  AND m.last < (SELECT p.first FROM {partitions} p WHERE p.stream_id = $1::bigint AND p.partition = $2::integer)
