-- Records that the partitions $2 now start after the sequences $3, and returns how many events each lost. It is the
-- last statement of a trim, because appends wait for its locks.
-- Callers: queueTrim in trim.go.

WITH before AS MATERIALIZED (
    SELECT p.partition, p.first FROM {partitions} p
    WHERE p.stream_id = $1::bigint AND p.partition = ANY ($2::integer[])
    ORDER BY p.partition FOR UPDATE
)
UPDATE {partitions} p SET first = t.through + 1
FROM before b JOIN unnest($2::integer[], $3::bigint[]) AS t(partition, through) ON t.partition = b.partition
WHERE p.stream_id = $1::bigint AND p.partition = b.partition AND b.first <= t.through
RETURNING t.through + 1 - b.first
