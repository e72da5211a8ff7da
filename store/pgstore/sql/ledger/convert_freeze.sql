SELECT {freeze_rows}($1::bigint, n) IS NULL FROM unnest($2::integer[]) AS n
