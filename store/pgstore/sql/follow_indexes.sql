-- Forces index scans for the rest of the transaction, even with stale statistics. It precedes append_duplicates.sql,
-- append_checked.sql and append_scheduled.sql.
-- Callers: queueFindExisting in append.go; writeScheduled in append_scheduled.go; queueCheckedWrite in append_write.go.

SELECT {set_local}('enable_seqscan', 'off'), {set_local}('enable_sort', 'off'), {set_local}('jit', 'off')
