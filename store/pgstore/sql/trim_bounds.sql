SELECT s.config, p.first, p.high
FROM {streams} s JOIN {partitions} p ON p.stream_id = s.id
WHERE s.id = $1::bigint AND s.name = $2::text
ORDER BY p.partition
