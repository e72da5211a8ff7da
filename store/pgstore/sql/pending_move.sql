SELECT m.last_serial, m.newest_serial, m.types, m.dropped::text FROM {move_events}($1::bigint, $2::boolean, $3::integer, $4::integer) m
