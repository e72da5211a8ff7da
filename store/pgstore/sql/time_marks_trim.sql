-- Removes the time marks of blocks that have been trimmed from the log, purely to free space. It follows
-- time_marks_save.sql in the same transaction.
-- Callers: SaveMarks in search.go.

DELETE FROM {time_marks} m
WHERE m.stream_id = $1::bigint AND m.partition = $2::integer
  AND m.last < (SELECT p.first_sequence FROM {find_partition}($1::bigint, $2::integer) p)
