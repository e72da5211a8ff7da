-- Appends the orders numbered from $1 up to $2, with timestamps based on $3, as shop.appendOrders does. Like an earlier
-- release, it creates no time marks.
WITH added AS (
    INSERT INTO rheo_events (stream_id, partition, sequence, ts, id, key, type, payload)
    SELECT s.id, p.partition, p.high + 1 + (n - $1::integer) / s.partitions, $3::timestamptz + n * interval '1 second',
           'order-' || n, 'customer-' || n, 'order.placed', jsonb_build_object('number', n, 'note', repeat('x', 100))
    FROM rheo_streams s
    JOIN rheo_partitions p ON p.stream_id = s.id
    CROSS JOIN generate_series($1::integer + p.partition, $2::integer - 1, s.partitions) n
    WHERE s.name = 'orders'
    RETURNING stream_id, partition, sequence
)
UPDATE rheo_partitions p SET high = a.high
FROM (SELECT stream_id, partition, max(sequence) AS high FROM added GROUP BY stream_id, partition) a
WHERE p.stream_id = a.stream_id AND p.partition = a.partition
