SELECT {add_cursors}($1::bigint)
