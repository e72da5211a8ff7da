-- Stores each record that is new or still has one of the versions in $6 (compare-and-swap). It returns whether the
-- group exists, and the IDs that it stored.
--
-- Versions are random, so a version in $6 can match only its own record. The IDs arrive in ascending order, which gives
-- a consistent lock order.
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
