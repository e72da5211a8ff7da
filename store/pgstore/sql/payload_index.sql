-- Creates the index for Options.PayloadIndex inside a transaction, either at installation or as the last item of
-- Migrations. The index serves the @> conditions in query_where.go, and payload_index_concurrently.sql must define it
-- identically.
-- Callers: Migrations and planInstallation in schema.go.

-- Appends wait while the index is built, so this is only for a small table.
DO $do$ BEGIN
    IF to_regclass($n${events_payload}$n$) IS NULL THEN
        IF EXISTS (SELECT FROM {events} OFFSET 10000) THEN
            RAISE object_not_in_prerequisite_state USING MESSAGE = 'the payload index would stop all appends, because the table has many events',
                HINT = 'Run rheo migrate --index payload, which uses CREATE INDEX CONCURRENTLY.';
        END IF;
        CREATE INDEX IF NOT EXISTS {=events_payload} ON {events} USING gin (payload jsonb_path_ops, metadata jsonb_path_ops);
    END IF;
END $do$;
