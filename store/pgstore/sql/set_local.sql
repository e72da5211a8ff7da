-- Sets $1 to $2 for the rest of the transaction. Use it instead of SET LOCAL, which makes RDS Proxy pin the connection.
-- Callers: appendMissing in append.go; Erase in erase.go; queueStatement in query.go; KeepAlive in groups.go.

SELECT {set_local}($1::text, $2::text)
