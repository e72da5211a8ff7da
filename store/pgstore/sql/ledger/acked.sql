-- Returns a group's acknowledgement notes in the given ranges, so that package delivery can finish their events. A call
-- that revokes leases must run it after take.sql, and a call without locks must run it before reading the ledgers. The
-- location is for acked_remove.sql.
-- Callers: queueNotes in ledger_notes.go.

SELECT a.partition, a.sequence, a.claim, a.location
FROM unnest($2::integer[], $3::bigint[], $4::bigint[]) AS r(partition, first, last)
CROSS JOIN LATERAL (
    SELECT a.partition, a.sequence, a.claim, a.ctid::text AS location FROM {acked} a
    WHERE a.group_id = $1::bigint AND a.partition = r.partition AND a.sequence BETWEEN r.first AND r.last
    OFFSET 0
) a
