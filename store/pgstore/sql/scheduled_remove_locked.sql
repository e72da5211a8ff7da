-- See dead_letters_remove.
DELETE FROM {scheduled}
WHERE ctid = ANY ($1::text[]::tid[]) AND stream_id + 0 = $2::bigint AND (version IN (SELECT unnest($3::text[]))) IS TRUE
