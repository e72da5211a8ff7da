SELECT w.version, w.ctid::text FROM {scheduled} w
WHERE w.stream_id = $1::bigint AND w.due > '-infinity'
  AND (w.due, w.version) >= ($2::timestamptz, $3::text) AND (w.due, w.version) <= ($4::timestamptz, $5::text)
ORDER BY w.due, w.version
FOR UPDATE SKIP LOCKED
