-- The beginning of a query of the log. queueStatement adds WHERE, ORDER BY and LIMIT, whose conditions (query_where.go)
-- need the alias e.
-- Callers: chooseSpanSource and chooseSource in query.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload FROM {events} e
