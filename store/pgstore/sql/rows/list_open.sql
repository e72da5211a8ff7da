-- Returns up to $5 open events of the group $1, each as an openEvent. It starts after the sequence $3 in the partition
-- $2, and ends with the partition $4. Users page through the events, and rely on their order by partition and sequence.
-- Callers: listPending in rows_open.go.

SELECT n, o.*, (SELECT {store_time}($6::bigint))
FROM generate_series($2::integer, $4::integer) AS n
CROSS JOIN LATERAL {list_open}($1::bigint, n, CASE WHEN n = $2::integer THEN $3::bigint ELSE 0 END, $5::bigint) o
LIMIT $5::bigint
