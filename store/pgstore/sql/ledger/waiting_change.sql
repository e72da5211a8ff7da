-- Stores a waiting.Write: removes the rows of the set $4 that end at $5, and adds the rows in the arrays. It follows
-- the write of the ledger (group $1, partition $2) in the same transaction, and does nothing unless that has the new
-- version $3.
-- Callers: queueWaiting in ledger_waiting.go.

SELECT {change_waiting}($1::bigint, $2::integer, $3::bigint, $4::bigint, $5::bigint[],
                        $6::bigint[], $7::bigint[], $8::bigint[], $9::bigint[], $10::bigint[], $11::bigint[], $12::integer[], $13::text[])
