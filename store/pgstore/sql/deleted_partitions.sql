-- Removes the partitions of all deleted streams, in the transaction that clears their names. A process that has cached
-- such a stream's ID then finds no row to lock, and can't append. The last condition saves each Trim a scan of the table.
-- Callers: queueDisable in deletion.go.

WITH locked AS MATERIALIZED (
    SELECT p.stream_id, p.partition FROM {streams} s JOIN {partitions} p ON p.stream_id = s.id
    WHERE s.name IS NULL
    ORDER BY p.stream_id, p.partition FOR UPDATE OF p
)
DELETE FROM {partitions} p USING locked d WHERE p.stream_id = d.stream_id AND p.partition = d.partition
  AND EXISTS (SELECT FROM {streams} s WHERE s.name IS NULL)
