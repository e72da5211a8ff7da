-- Returns the notes of a group in some ranges, so that package delivery finishes their events. A call that takes leases
-- away must run it after take.sql. A call without locks must run it before it reads the ledgers. The location is for
-- acked_remove.sql.
-- Callers: queueNotes in ledger_notes.go.

SELECT a.partition, a.sequence, a.claim, a.location
FROM unnest($2::integer[], $3::bigint[], $4::bigint[]) AS r(partition, first, last)
CROSS JOIN LATERAL (
    SELECT a.partition, a.sequence, a.claim, a.ctid::text AS location FROM {acked} a
    WHERE a.group_id = $1::bigint AND a.partition = r.partition AND a.sequence BETWEEN r.first AND r.last
    OFFSET 0
) a
