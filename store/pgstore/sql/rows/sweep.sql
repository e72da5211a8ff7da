-- Cleans up after the given groups' ended leases, once a minute. Fetches normally do this, but an idle group has no
-- fetches. It needs its own transaction, because sweep_group makes the commit asynchronous.
-- Callers: KeepAlive in groups.go.

SELECT {sweep_group}(g.id, {store_time}($3::bigint))
FROM unnest($1::text[], $2::text[]) AS n(stream, name)
CROSS JOIN LATERAL (
    SELECT g.id FROM {streams} s JOIN {groups} g ON g.stream_id = s.id AND g.name = n.name WHERE s.name = n.stream OFFSET 0
) g
