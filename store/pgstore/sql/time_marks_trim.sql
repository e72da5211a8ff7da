DELETE FROM {time_marks} m
WHERE m.stream_id = $1::bigint AND m.partition = $2::integer
  AND m.last < (SELECT p.first FROM {partitions} p WHERE p.stream_id = $1::bigint AND p.partition = $2::integer)
