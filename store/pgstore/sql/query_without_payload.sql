-- The beginning of the query with which a group in ledgers applies a filter that needs no payloads. The payload is
-- JSON's null, because that of SQL marks an erased event. queueStatement adds WHERE, ORDER BY and LIMIT, whose
-- conditions (query_where.go) need the alias e.
-- Callers: chooseSpanSource in query.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, 'null'::jsonb FROM {events} e
