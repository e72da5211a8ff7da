-- Returns the places of the kept events with one of the IDs $2 or the keys $3, for store.KeptFinder. An event that
-- matches both comes twice. It follows lookups_begin.sql.
--
-- "+ 0" keeps PostgreSQL from reading all copies of the stream through the primary key.
-- Callers: FindKept in kept.go.

(SELECT k.partition, k.sequence FROM {kept} k WHERE k.id = ANY ($2::text[]) AND k.stream_id + 0 = $1::bigint LIMIT $4::bigint)
UNION ALL
(SELECT k.partition, k.sequence FROM {kept} k WHERE k.key = ANY ($3::text[]) AND k.stream_id + 0 = $1::bigint LIMIT $4::bigint)
