-- Forces index scans for the rest of the transaction, because the limits table is often empty when a plan is made and
-- has a million rows a minute later.
-- Callers: heartbeats.go, limits.go.

SELECT {set_local}('enable_seqscan', 'off'), {set_local}('enable_bitmapscan', 'off'), {set_local}('enable_sort', 'off'),
       {set_local}('jit', 'off')
