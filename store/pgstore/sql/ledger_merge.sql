-- This is ledger_update for a settlement or renewal. It returns no row if the configuration has changed, and no ledger if it has written this one.
WITH allowed AS (
    SELECT WHERE (SELECT $12::text) = '' OR (SELECT g.config::text FROM {groups} g WHERE g.id = $1::bigint) = $12::text
), written AS (
    UPDATE {ledgers} SET version = $4::bigint, cursor = $5::bigint, frontier = $6::bigint, due = $7::bigint, held = $8::bigint,
                         ledger = $9::bytea, leases = nullif($10::text, '')::int8multirange, tail = nullif($11::text, '')::jsonb
    WHERE version = $3::bigint AND group_id + 0 = $1::bigint AND partition + 0 = $2::integer -- see deleted_events
      AND ctid = ( -- from the end of the index; see fetch_due_few
        SELECT l.ctid FROM {ledgers} l WHERE l.group_id = $1::bigint AND l.partition BETWEEN $2::integer AND $2::integer ORDER BY l.partition DESC LIMIT 1)
      AND EXISTS (SELECT FROM allowed)
    RETURNING version, cursor
)
SELECT w.version, w.cursor, NULL::bytea FROM written w
UNION ALL
SELECT m.version, m.cursor, m.ledger
FROM {merge_ledger}($1::bigint, $2::integer, $3::bigint, $4::bigint, $6::bigint, $7::bigint, $9::bytea, nullif($11::text, '')::jsonb) m
WHERE EXISTS (SELECT FROM allowed) AND NOT EXISTS (SELECT FROM written) AND m.version IS NOT NULL
