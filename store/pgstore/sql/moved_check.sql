-- If somebody has set the sequence of the serials back, as a logical replica has it, new events lie where nobody looks for them.
DELETE FROM {moved} m
WHERE m.stream_id = ANY (ARRAY(SELECT s.id FROM {streams} s WHERE s.name = ANY ($1::text[])))
  AND (SELECT w.serial FROM {pending} w WHERE w.stream_id = m.stream_id AND w.serial <= m.through ORDER BY w.serial LIMIT 1) IS NOT NULL
