-- Gives the setting $1 the value $2 until the transaction ends. Nobody reads the result. Use it in place of SET LOCAL,
-- at which RDS Proxy would pin the connection.
-- Callers: appendMissing in append.go; queueWrite in append_write.go; Erase in erase.go; queueStatement in query.go.

SELECT {set_local}($1::text, $2::text)
