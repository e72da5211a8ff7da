-- Runs one step of store.EndDelay, as repair.sql does for the other actions, and returns a repairStep. The parameters are
-- the stream, group, partition, test clock and sequences. Run lock_cursor.sql first, so that the statement's snapshot is
-- taken under the lock.
-- Callers: queueRepair in rows_repair.go.

WITH page AS MATERIALIZED (
    SELECT progress, {store_time}($4::bigint) AS now,
           {select_for_repair}($1::bigint, progress, 'end_delay', $5::text::int8multirange, NULL, 1000) AS sequences
    FROM {lock_for_repair}($2::bigint, $3::integer) progress
), delayed AS MATERIALIZED (
    SELECT count(*) AS changed, array_agg(event.sequence) AS sequences,
           array_agg({queued_row}(
               page.progress, event.sequence, event.lane, due => page.now, attempts => event.attempts, strikes => event.strikes,
               is_held => event.is_held, is_woken => event.is_held, is_given_up => event.is_given_up, reason => event.reason)) AS events
    FROM page, unnest(page.sequences) AS wanted(sequence)
    CROSS JOIN LATERAL (
        SELECT * FROM {queued} queued
        WHERE queued.group_id = $2::bigint AND queued.partition = $3::integer AND queued.sequence = wanted.sequence LIMIT 1
    ) event
    WHERE event.due > page.now
)
SELECT CASE WHEN delayed.changed = 0 THEN 0
            WHEN {save_cursor}({change_queued}(page.progress, page.now, removed => delayed.sequences, added => delayed.events)) IS NOT NULL
            THEN delayed.changed END,
       page.sequences[1000] + 1
FROM page, delayed
