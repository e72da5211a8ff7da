-- Removes the rows that append_stage.sql inserted in this transaction. It must run even if append_checked.sql refused
-- the events, or they would be moved into the log after the commit.
-- Callers: queueCheckedWrite in append_write.go.

DELETE FROM {pending} w WHERE w.stream_id = $1::bigint AND w.serial = ANY ($2::bigint[])
