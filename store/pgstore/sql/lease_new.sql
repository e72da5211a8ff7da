SELECT n.in_partition, n.first, n.high, n.leased_from, n.leased_to, n.expires, n.ledger
FROM {lease_new}($1::bigint, $2::bigint, $3::integer[], $4::text, $5::bigint, $6::bigint, $7::text::jsonb, $8::bigint, $9::bigint, $10::boolean) n
