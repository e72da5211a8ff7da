SELECT m.last_serial, m.newest_serial, m.dropped::text FROM {move_pending}($1::bigint, $2::boolean, $3::integer, $4::integer) m
