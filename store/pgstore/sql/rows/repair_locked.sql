-- Like repair.sql, for a repair with the lock token $7. It returns no row unless that token has the group's lock (see
-- settings.Lock) for more than $8 microseconds. Run lock_cursor.sql first, so that no fetch comes between the check and
-- the repair.
-- Callers: repairWithLock in rows_lock.go.

SELECT repaired.changed
FROM (
    SELECT g.id FROM {groups} g
    WHERE g.id = $2::bigint AND g.config -> 'lock' ->> 'token' = $7::text
      AND (g.config -> 'lock' ->> 'until')::bigint > {store_time}($4::bigint) + $8::bigint
    OFFSET 0 -- keeps the planner from calling repair_events before it has checked the condition
) holder, LATERAL {repair_events}($1::bigint, holder.id, $3::integer, $4::bigint, $5::text, $6::text::int8multirange, NULL) repaired
