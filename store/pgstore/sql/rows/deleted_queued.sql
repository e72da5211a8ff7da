-- Removes a page of a deleted group's queued events, and their queues. See runPage for the parameters and result.
-- Callers: removeDeleted in deletion.go.

WITH page AS MATERIALIZED (
    SELECT e.ctid AS location, e.partition, e.sequence, e.lane FROM {queued} e
    WHERE e.group_id = $1::bigint AND (e.partition, e.sequence) > ($2::integer, $3::bigint)
    ORDER BY e.partition, e.sequence LIMIT $4::bigint
), removed AS (
    DELETE FROM {queued} WHERE ctid = ANY (ARRAY(SELECT p.location FROM page p)) AND group_id + 0 = $1::bigint
), emptied AS (
    DELETE FROM {queues} WHERE group_id + 0 = $1::bigint AND ctid = ANY (ARRAY(
        SELECT (SELECT u.ctid FROM {queues} u WHERE u.group_id = $1::bigint AND u.partition = p.partition AND u.lane = p.lane) FROM page p))
)
SELECT p.partition, p.sequence FROM page p ORDER BY p.partition DESC, p.sequence DESC LIMIT 1
