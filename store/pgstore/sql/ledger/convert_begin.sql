SELECT c.cursor, c.missed FROM {find_cursor}($1::bigint, $2::integer) c
