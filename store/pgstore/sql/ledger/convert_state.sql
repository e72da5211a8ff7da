SELECT g.in_rows, g.config::text, {store_time}($2::bigint) FROM {groups} g WHERE g.id = $1::bigint AND g.name IS NOT NULL
