-- Describes the groups of the streams $1, with one row per group and partition. The caller relies on the order of the
-- rows. Dashboards and metrics run this constantly, so it must not take locks or read a whole backlog.
--
-- $2 lists the group names, or is NULL for all. The time of the last failure is taken from the $4 dead letters with the
-- highest sequences. The server plans this once per connection, possibly while the tables are still small, so OFFSET 0
-- forces each join to be an index lookup.
-- Callers: readGroups in groups_describe.go.

SELECT g.stream_id, g.id, g.name, g.config, g.created_at, g.seen_at, l.partition, p.first, p.high,
       t.now,
       e.ts,
       coalesce(c.letters, 0),
       (SELECT max(d.rejected_at) FROM (
            SELECT d.rejected_at FROM {rejected} d WHERE c.letters > 0 AND d.group_id = l.group_id AND d.partition = l.partition
            ORDER BY d.sequence DESC LIMIT $4::integer) d),
       to_json(counts)::text
FROM (SELECT {store_time}($3::bigint) AS now) t
CROSS JOIN unnest($1::bigint[]) AS s(id)
CROSS JOIN LATERAL (
    SELECT g.* FROM {groups} g WHERE $2::text[] IS NULL AND g.stream_id = s.id AND g.name IS NOT NULL
    UNION ALL
    SELECT g.* FROM (SELECT DISTINCT unnest($2::text[])) AS wanted(name)
    CROSS JOIN LATERAL (SELECT * FROM {groups} g WHERE g.stream_id = s.id AND g.name = wanted.name OFFSET 0) g
    OFFSET 0
) g
CROSS JOIN LATERAL (SELECT * FROM {ledgers} l WHERE l.group_id = g.id OFFSET 0) l
CROSS JOIN LATERAL {find_partition}(g.stream_id, l.partition) AS p(first, high)
LEFT JOIN LATERAL (SELECT * FROM {rejected_counts} c WHERE c.group_id = l.group_id AND c.partition = l.partition OFFSET 0) c ON true
CROSS JOIN LATERAL (SELECT * FROM {count_open}(g.id, l.partition, g.config, t.now) OFFSET 0) counts
CROSS JOIN LATERAL (SELECT coalesce(counts.lowest, greatest(counts.cursor + 1, p.first)) AS sequence) oldest
LEFT JOIN LATERAL (
    (SELECT e.ts FROM {events} e
     WHERE e.stream_id = g.stream_id AND e.partition = l.partition AND e.sequence BETWEEN oldest.sequence AND oldest.sequence
     ORDER BY e.sequence LIMIT 1)
    UNION ALL
    (SELECT k.ts FROM {kept} k
     WHERE oldest.sequence < p.first AND k.stream_id = g.stream_id AND k.partition = l.partition AND k.sequence BETWEEN oldest.sequence AND oldest.sequence
     ORDER BY k.sequence LIMIT 1)
) e ON true
ORDER BY g.stream_id, g.name, l.partition
