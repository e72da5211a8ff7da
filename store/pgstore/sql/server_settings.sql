SELECT name, current_setting(name)
FROM unnest('{server_encoding, client_encoding, session_replication_role, DateStyle, bytea_output, array_nulls}'::text[]) AS name
