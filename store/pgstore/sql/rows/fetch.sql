SELECT is_in_rows, new_config, new_hash, has_staged, skipped + must_repeat::integer, -- see store.FetchReport.Skipped
       missed, deleted, key_waits, suspect_due, dead, left_over, visited, last_sequences, leased
FROM {lease_events}($1::bigint, $2::integer[], $3::bigint, $4::text::jsonb, $5::bigint)
