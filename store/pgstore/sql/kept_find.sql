-- Returns the positions of the retained copies whose ID is in $2 or whose key is in $3. An event that matches both
-- appears twice. Run lookups_begin.sql first.
--
-- Adding 0 to stream_id stops PostgreSQL from reading all of the stream's copies through the primary key.
-- Callers: FindKept in kept.go.

(SELECT k.partition, k.sequence FROM {kept} k WHERE k.id = ANY ($2::text[]) AND k.stream_id + 0 = $1::bigint LIMIT $4::bigint)
UNION ALL
(SELECT k.partition, k.sequence FROM {kept} k WHERE k.key = ANY ($3::text[]) AND k.stream_id + 0 = $1::bigint LIMIT $4::bigint)
