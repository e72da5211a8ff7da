SELECT {set_local}('synchronous_commit', 'off'), count(pg_notify($1::text, payload)) FROM unnest($2::text[]) AS payload
