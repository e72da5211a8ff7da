DELETE FROM {scheduled} WHERE ctid = ANY ($1::text[]::tid[])
