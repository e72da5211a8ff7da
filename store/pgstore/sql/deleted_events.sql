-- Removes a page of a deleted stream's events. See runPage for the parameters and result.
-- Callers: removeDeleted in deletion.go.

WITH page AS MATERIALIZED (
    SELECT e.ctid AS location, e.partition, e.sequence FROM {events} e
    WHERE e.stream_id = $1::bigint AND (e.partition, e.sequence) > ($2::integer, $3::bigint)
    ORDER BY e.partition, e.sequence LIMIT $4::bigint
), removed AS (
    DELETE FROM {events} WHERE ctid = ANY (ARRAY(SELECT p.location FROM page p)) AND stream_id + 0 = $1::bigint
)
SELECT p.partition, p.sequence FROM page p ORDER BY p.partition DESC, p.sequence DESC LIMIT 1
