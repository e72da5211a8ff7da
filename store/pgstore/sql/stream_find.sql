SELECT s.id, s.partitions, s.config, s.created_at FROM {streams} s WHERE s.name = $1::text
