-- The start of a query on the log. queueStatement adds WHERE, ORDER BY and LIMIT clauses that refer to the alias e.
-- Callers: chooseSpanSource and chooseSource in query.go.

SELECT e.sequence, e.ts, e.partition, e.id, e.key, e.type, e.metadata, e.payload FROM {events} e
