-- Like query.sql, for a group's filter that doesn't need payloads. It returns a JSON null as the payload, because SQL's
-- NULL would mark the event as erased.
-- Callers: chooseSpanSource in query.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, 'null'::jsonb FROM {events} e
