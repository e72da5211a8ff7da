SELECT (SELECT count(*) FROM {scheduled} w WHERE w.stream_id = s.id) FROM {streams} s WHERE s.name = $1::text
