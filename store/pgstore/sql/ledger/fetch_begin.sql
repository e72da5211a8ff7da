-- Returns what package delivery needs besides the ledgers: the time, whether the stream has staged events, and the
-- group's document. No row means that the group was deleted or switched to rows. The planner setting is for the
-- statements that follow.
-- Callers: queueGroup in ledger_storage.go.

SELECT {set_local}('enable_seqscan', 'off'),
       coalesce($3::bigint, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint),
       {has_pending}(g.stream_id),
       g.config::text
FROM {groups} g WHERE g.id = $1::bigint AND g.name = $2::text AND NOT g.in_rows
