-- Runs one step of a repair, such as a replay. The parameters are the stream, group, partition, test clock,
-- store.RepairAction, sequences and keys. It locks the group's cursor, and returns a repairStep.
-- Callers: queueRepair in rows_repair.go.

SELECT changed, through + 1
FROM {repair_events}($1::bigint, $2::bigint, $3::integer, $4::bigint, $5::text, $6::text::int8multirange, $7::text[])
