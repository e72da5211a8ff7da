-- Committed events count although they have no sequence yet.
CREATE OR REPLACE SQL SECURITY INVOKER VIEW {lag} AS
SELECT CONVERT(s.name USING utf8mb4) AS stream, CONVERT(g.name USING utf8mb4) AS consumer_group, l.part, l.frontier, p.last_seq,
       GREATEST(0, p.last_seq - IF(l.frontier < l.cursor_seq, l.frontier, GREATEST(l.frontier, p.first_seq - 1)))
       + COALESCE(w.events, 0) AS events_behind
FROM {streams} s
JOIN {groups} g ON g.stream_id = s.id
JOIN {ledgers} l ON l.group_id = g.id
JOIN {partitions} p ON p.stream_id = s.id AND p.part = l.part
LEFT JOIN (SELECT stream_id, part, COUNT(*) AS events FROM {pending} GROUP BY stream_id, part) w ON w.stream_id = s.id AND w.part = l.part;

INSERT IGNORE INTO {migrations} (version) VALUES (3), (-3);
