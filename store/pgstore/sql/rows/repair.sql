-- One step of a repair, such as a replay. The parameters are the stream, the group, the partition, the test time, the
-- store.RepairAction, its sequences and its keys. It locks the stand-in and the cursor. The result is a repairStep,
-- like that of open_keys.sql: how many events it has changed, and where the next step begins.
-- Callers: queueRepair in rows_repair.go.

SELECT changed, through + 1
FROM {repair_events}($1::bigint, $2::bigint, $3::integer, $4::bigint, $5::text, $6::text::int8multirange, $7::text[])
