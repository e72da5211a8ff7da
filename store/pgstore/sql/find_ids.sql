SELECT {find_ids}(s.id, $3::text::jsonb)::text FROM {streams} s WHERE s.name = $1::text AND $2::integer IN (0, s.partitions)
