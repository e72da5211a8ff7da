-- Applies a waiting.Write to the set $4: it removes the rows whose last sequence is in $5, and adds those in the other
-- arrays. It follows the write of the ledger (group $1, partition $2), and does nothing unless the ledger now has the
-- new version $3.
-- Callers: queueWaiting in ledger_waiting.go.

SELECT {change_waiting}($1::bigint, $2::integer, $3::bigint, $4::bigint, $5::bigint[],
                        $6::bigint[], $7::bigint[], $8::bigint[], $9::bigint[], $10::bigint[], $11::bigint[], $12::integer[], $13::text[])
