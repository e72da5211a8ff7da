SELECT report.*, CASE WHEN report.visited IS NULL THEN 0 ELSE {count_fetched}($8::bigint) END
FROM {fetch_events}($1::bigint, $2::integer[], $3::bigint, $4::text::jsonb, $5::bigint, $6::text, $7::text) report
