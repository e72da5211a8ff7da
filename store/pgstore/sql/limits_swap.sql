-- The compare-and-swap of store.LimitKeeper: it stores each record that is new, or still has its version in $6. Returns
-- whether the group exists, and the IDs that it has stored.
--
-- Versions are random, so a version among the replaced ones can only be that of its own record. The IDs are ascending,
-- and so are the locks.
-- Callers: SwapLimits in limits.go.

WITH found AS MATERIALIZED (
    SELECT g.id FROM {groups} g WHERE g.id = $1::bigint AND g.name IS NOT NULL
    UNION ALL SELECT $1::bigint WHERE $1::bigint < 0 -- the records that belong to no group
), written AS (
    INSERT INTO {limits} AS l (group_id, id, version, expires, value)
    SELECT found.id, r.id, r.version, r.expires, r.value
    FROM found, unnest($2::bigint[], $3::bigint[], $4::bigint[], $5::text[]) AS r (id, version, expires, value)
    ON CONFLICT (group_id, id) DO UPDATE SET version = excluded.version, expires = excluded.expires, value = excluded.value
    WHERE l.version = ANY ($6::bigint[])
    RETURNING l.id
)
SELECT EXISTS (SELECT FROM found), ARRAY(SELECT w.id FROM written w)
