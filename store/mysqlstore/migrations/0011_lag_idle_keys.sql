-- The view of the lag has the counts that add up to unfinished. It now counts the backlog of idle keys as ready. The rules are those of
-- storekit.PartitionInfo, and of group_counts.go in package rheo. TestLagViewHasTheCountsOfInfo checks that they agree.
--
-- The counts are only in the ledgers. A ledger is a group's progress in one partition, encoded as a list of numbers: a header, and then runs, which
-- are ranges of unfinished events in the same state. store/ledger/encode.go has the format. A stored function would need further privileges, and a
-- table of counts would slow down each write. So the view decodes the ledgers in a recursive query, and each later step adds to the one before:
--
--     numbers        decodes the ledgers that have unfinished events, one number in each row
--     acked_runs     finds the leased events that transactions have acknowledged in lease rows, which the ledger does not know yet
--     sums, scaled   add up the runs of each ledger. Servers allow 1,000 rows of recursion, or about 250 runs, so a larger ledger is an estimate
--     counts         joins the log, and splits the events that the group has reached into in_flight, waiting_for_time and undelayed
--     with_settings  adds the group's settings
--     with_keys      says how many of the undelayed events wait for their key
--     saturated      finds the groups whose handlers are nearly all busy, from the heartbeats of their processes
--     with_free      says how many events a consumer could get now, but for the group's limits
--     with_most      says how many events the rate and MaxConcurrent leave to one more consumer
--
-- It must work on MySQL, and on MariaDB in the mode ORACLE, which has no operator for MOD.
CREATE OR REPLACE SQL SECURITY INVOKER VIEW {lag} AS
WITH RECURSIVE
-- In each row, to_read lists the fields that are known to come, and decoded is the value of the first of them. Pos is where the next one begins.
-- The other columns have the state before that value counts. The fields:
--
--     version, run_count                  of the ledger
--     row_count, rows_delayed, rows_due   of the events that the ledger has moved to waiting rows: how many, those with a delay, the first due time
--     rows_floor                          the lowest sequence in these rows
--     head                                begins a run. Its bits: 1 leased, 2 has a gap, 4 has a length, 8 has a reason, 32 has strikes, and
--                                         16 has the lease of the run before, or no due time. The higher bits count the attempts
--     gap, length, due                    of the run
--     lease, expiry                       which of the recent leases the run has, or 0 for a new one, and when a new one ends
--     text, text_length                   a string by its number, and the length of one that is new
--     skip                                does not matter here
numbers AS (
    SELECT group_id, part, zero AS step, zero + 2 AS pos, CAST('version,' AS CHAR(120) CHARACTER SET ascii) AS to_read, zero + ORD(ledger) AS decoded,
           ORD(ledger) > 1 AS has_strikes, zero AS head, zero AS run_length, zero AS run_last, zero AS text_count,
           zero AS due_at, zero AS expires, CAST('0' AS CHAR(340) CHARACTER SET ascii) AS recent_expiries
    FROM {ledgers} CROSS JOIN (SELECT 0 * 10000000000000 AS zero) z -- a plain 0 would make the columns too narrow
    WHERE frontier < cursor_seq
    UNION ALL
    SELECT prev.group_id, prev.part, prev.step + 1 AS step,
           -- The field at pos is a uvarint, unless it is a string or the 8 bytes of a new lease's token.
           prev.pos + CASE WHEN prev.to_read LIKE 'text_length,%' THEN prev.decoded
                           WHEN prev.to_read LIKE 'lease,%' AND prev.decoded = 0 THEN 8
                           ELSE LENGTH(REGEXP_SUBSTR(HEX(SUBSTRING(l.ledger, prev.pos, 10)), '^([89A-F].)*..')) DIV 2 END AS pos,
           -- The first field is replaced by those that its value announces.
           CONCAT(CASE SUBSTRING_INDEX(prev.to_read, ',', 1)
               WHEN 'version' THEN CONCAT(
                   ELT(prev.decoded, 'skip,', 'skip,', 'skip,skip,', 'skip,skip,skip,skip,row_count,rows_delayed,rows_delayed,rows_floor,rows_due,skip,'),
                   'run_count,head,')
               WHEN 'head' THEN CONCAT(
                   IF(prev.decoded & 2, 'gap,', ''), IF(prev.decoded & 4, 'length,', ''), IF(prev.decoded & 8, 'text,', ''),
                   IF(prev.decoded & 32 AND prev.has_strikes, 'skip,', ''), IF(prev.decoded & 16, '', IF(prev.decoded & 1, 'lease,', 'due,')), 'head,')
               WHEN 'text' THEN IF(prev.decoded > prev.text_count, 'text_length,skip,', '')
               WHEN 'lease' THEN IF(prev.decoded = 0, 'skip,expiry,text,', '')
               ELSE '' END, SUBSTRING(prev.to_read, LOCATE(',', prev.to_read) + 1)) AS to_read,
           -- A uvarint has 7 bits in each byte, lowest first, and ends with a byte below 128.
           MOD(ORD(SUBSTRING(l.ledger, prev.pos, 1)), 128) + IF(ORD(SUBSTRING(l.ledger, prev.pos, 1)) < 128, 0, 128 * (
           MOD(ORD(SUBSTRING(l.ledger, prev.pos + 1, 1)), 128) + IF(ORD(SUBSTRING(l.ledger, prev.pos + 1, 1)) < 128, 0, 128 * (
           MOD(ORD(SUBSTRING(l.ledger, prev.pos + 2, 1)), 128) + IF(ORD(SUBSTRING(l.ledger, prev.pos + 2, 1)) < 128, 0, 128 * (
           MOD(ORD(SUBSTRING(l.ledger, prev.pos + 3, 1)), 128) + IF(ORD(SUBSTRING(l.ledger, prev.pos + 3, 1)) < 128, 0, 128 * (
           MOD(ORD(SUBSTRING(l.ledger, prev.pos + 4, 1)), 128) + IF(ORD(SUBSTRING(l.ledger, prev.pos + 4, 1)) < 128, 0, 128 * (
           MOD(ORD(SUBSTRING(l.ledger, prev.pos + 5, 1)), 128) + IF(ORD(SUBSTRING(l.ledger, prev.pos + 5, 1)) < 128, 0, 128 * (
           MOD(ORD(SUBSTRING(l.ledger, prev.pos + 6, 1)), 128) + IF(ORD(SUBSTRING(l.ledger, prev.pos + 6, 1)) < 128, 0, 128 * (
           MOD(ORD(SUBSTRING(l.ledger, prev.pos + 7, 1)), 128) + IF(ORD(SUBSTRING(l.ledger, prev.pos + 7, 1)) < 128, 0, 128 * (
           MOD(ORD(SUBSTRING(l.ledger, prev.pos + 8, 1)), 128))))))))))))))))) AS decoded,
           prev.has_strikes,
           IF(prev.to_read = 'head,', prev.decoded, prev.head) AS head,
           CASE SUBSTRING_INDEX(prev.to_read, ',', 1) WHEN 'head' THEN 1 WHEN 'length' THEN prev.decoded + 2 ELSE prev.run_length END AS run_length,
           prev.run_last + CASE SUBSTRING_INDEX(prev.to_read, ',', 1)
               WHEN 'head' THEN 1 WHEN 'gap' THEN prev.decoded + 1 WHEN 'length' THEN prev.decoded + 1 ELSE 0 END AS run_last,
           prev.text_count + (prev.to_read LIKE 'text_length,%') AS text_count,
           -- A time is the difference to the last one of its kind, zigzag coded: odd values are negative.
           prev.due_at + IF(prev.to_read LIKE 'due,%', IF(MOD(prev.decoded, 2), -1 - prev.decoded DIV 2, prev.decoded DIV 2), 0) AS due_at,
           CASE WHEN prev.to_read LIKE 'expiry,%'
                THEN CAST(SUBSTRING_INDEX(prev.recent_expiries, ',', 1) AS SIGNED) + IF(MOD(prev.decoded, 2), -1 - prev.decoded DIV 2, prev.decoded DIV 2)
                WHEN prev.to_read LIKE 'lease,%' AND prev.decoded > 0
                THEN CAST(SUBSTRING_INDEX(SUBSTRING_INDEX(prev.recent_expiries, ',', prev.decoded), ',', -1) AS SIGNED)
                ELSE prev.expires END AS expires,
           -- The expiries of the last 16 leases, newest first.
           IF(prev.to_read LIKE 'expiry,%',
              CONCAT(CAST(SUBSTRING_INDEX(prev.recent_expiries, ',', 1) AS SIGNED) + IF(MOD(prev.decoded, 2), -1 - prev.decoded DIV 2, prev.decoded DIV 2),
                     ',', SUBSTRING_INDEX(prev.recent_expiries, ',', 15)),
              prev.recent_expiries) AS recent_expiries
    FROM numbers prev JOIN {ledgers} l ON l.group_id = prev.group_id AND l.part = prev.part
    WHERE prev.pos < LENGTH(l.ledger) - 2 AND prev.step < 990 -- the last row reads the checksum as a head
),
clock AS (SELECT TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) AS now_at),
-- Ranges of acknowledged lease rows. store/mysqlstore/lease_rows.go explains their columns.
acked AS (
    SELECT 0 - group_id AS group_id, MIN(id) DIV 281474976710656 AS part,
           MOD(MIN(id), 281474976710656) AS first_seq, MOD(MAX(id), 281474976710656) AS last_seq
    FROM (SELECT group_id, id, id - CAST(ROW_NUMBER() OVER (PARTITION BY group_id ORDER BY id) AS SIGNED) AS range_id
          FROM {limits} WHERE group_id < -2 AND expires > 0) numbered
    GROUP BY group_id, range_id
),
-- The row that reads a head has the complete state of the run before it.
acked_runs AS (
    SELECT n.group_id, n.part, n.step, SUM(LEAST(a.last_seq, n.run_last) - GREATEST(a.first_seq - 1, n.run_last - n.run_length)) AS acked_events,
           MAX(IF(a.first_seq - 1 <= n.run_last - n.run_length, a.last_seq, NULL)) AS acked_through
    FROM numbers n JOIN acked a ON a.group_id = n.group_id AND a.part = n.part AND a.first_seq <= n.run_last AND a.last_seq > n.run_last - n.run_length
    WHERE n.to_read = 'head,' GROUP BY n.group_id, n.part, n.step
),
sums AS (
    SELECT numbers.group_id, numbers.part, -- qualified, because sqlc considers the plain names ambiguous
           MAX(IF(to_read LIKE 'run_count,%', decoded, 0)) AS runs, SUM(to_read = 'head,' AND run_length > 0) AS runs_read,
           SUM(IF(to_read = 'head,', run_length - COALESCE(acked_events, 0), 0)) AS in_runs,
           MIN(CASE WHEN to_read = 'head,' AND run_length > COALESCE(acked_events, 0) THEN COALESCE(acked_through, run_last - run_length)
                    WHEN to_read LIKE 'rows_floor,%' THEN decoded - 1 END) AS before_open,
           MAX(IF(to_read = 'head,', run_last, 0)) AS last_read, COUNT(acked_events) > 0 AS has_acked,
           SUM(IF(to_read = 'head,' AND head & 1 AND expires > now_at, run_length - COALESCE(acked_events, 0), 0)) AS leased,
           -- It is not leased, and its due time has not come.
           SUM(IF(to_read = 'head,' AND head & 17 = 0 AND due_at > now_at, run_length, 0)) AS not_due,
           -- It is not leased, and has neither a due time nor an attempt.
           SUM(IF(to_read = 'head,' AND head & 17 = 16 AND head < IF(has_strikes, 64, 32), run_length, 0)) AS untried,
           SUM(IF(to_read LIKE 'row_count,%', decoded, 0)) AS in_rows, SUM(IF(to_read LIKE 'rows_delayed,%', decoded, 0)) AS delayed_rows,
           MAX(to_read LIKE 'rows_due,%' AND decoded <= now_at) AS is_due,
           -- A due time in this range is in seconds, and says that keys are idle; see store/waiting/idle_keys.go.
           MAX(to_read LIKE 'rows_due,%' AND decoded BETWEEN 536870912 AND 8589934592) AS has_idle_keys,
           MAX(to_read LIKE 'rows_due,%'
               AND decoded * IF(decoded BETWEEN 536870912 AND 8589934592, 1000000, IF(decoded <= 1 << 48, 16, 1))
                   <= now_at - 10000000) AS is_overdue
    FROM numbers LEFT JOIN acked_runs USING (group_id, part, step) CROSS JOIN clock GROUP BY numbers.group_id, numbers.part
),
-- No waiting row is read. If the first has just become due, one event counts as due, and if it has been due for ten seconds, all do.
scaled AS (
    SELECT group_id, part, in_rows, delayed_rows, IF(is_overdue, in_rows, is_due) AS due_rows, runs_read < runs AS is_partial,
           has_idle_keys, has_acked, IF(runs_read < runs, LEAST(COALESCE(before_open, last_read), last_read), before_open) AS before_open,
           in_runs * runs DIV GREATEST(runs_read, 1) AS in_runs, leased * runs DIV GREATEST(runs_read, 1) AS leased,
           not_due * runs DIV GREATEST(runs_read, 1) AS not_due, untried * runs DIV GREATEST(runs_read, 1) AS untried
    FROM sums
),
counts AS (
    SELECT s.name AS stream_name, g.name AS group_name, g.id AS group_id, l.part, l.cursor_seq, p.first_seq, p.last_seq, now_at,
           IF(has_acked, COALESCE(before_open, l.cursor_seq), l.frontier) AS frontier, COALESCE(staged.events, 0) AS staged_events,
           NULLIF(CONVERT(g.config USING utf8mb4), '') AS config, g.paused_until > now_at AS is_paused,
           GREATEST(0, p.last_seq - GREATEST(l.cursor_seq, p.first_seq - 1)) + COALESCE(staged.events, 0) AS not_reached,
           COALESCE(leased, 0) AS in_flight,
           COALESCE(not_due + GREATEST(delayed_rows - due_rows, 0), 0) AS waiting_for_time,
           COALESCE(in_runs + in_rows - leased - not_due - GREATEST(delayed_rows - due_rows, 0), 0) AS undelayed,
           COALESCE(in_rows - GREATEST(delayed_rows, due_rows), 0) AS blocked_rows, -- in waiting rows, and neither delayed nor due
           COALESCE(untried + in_rows - delayed_rows, 0) AS all_untried, has_idle_keys,
           COALESCE(untried + in_rows - delayed_rows > 0 OR due_rows > 0 OR is_partial, FALSE) AS estimated
    FROM {streams} s
    JOIN {groups} g ON g.stream_id = s.id
    JOIN {ledgers} l ON l.group_id = g.id
    JOIN {partitions} p ON p.stream_id = s.id AND p.part = l.part
    CROSS JOIN clock
    LEFT JOIN (SELECT stream_id, part, COUNT(*) AS events FROM {pending} GROUP BY stream_id, part) staged
        ON staged.stream_id = s.id AND staged.part = l.part
    LEFT JOIN scaled ON scaled.group_id = g.id AND scaled.part = l.part
),
with_settings AS (
    SELECT counts.*, JSON_UNQUOTE(JSON_EXTRACT(config, '$.ordering')) AS ordered_by,
           COALESCE(JSON_EXTRACT(config, '$.max_per_key') + 0 > 0, FALSE) AS has_max_per_key,
           COALESCE(JSON_EXTRACT(config, '$.max_concurrent') + 0, 0) AS max_concurrent,
           COALESCE(JSON_EXTRACT(config, '$.rate.events') * 1e9 / NULLIF(JSON_EXTRACT(config, '$.rate.per') + 0, 0), 0) AS rate, -- in a second
           COALESCE(JSON_EXTRACT(config, '$.rate_per_key.events') + 0 > 0, FALSE) AS has_rate_per_key,
           JSON_EXTRACT(config, '$.announced.key_pause') IS NOT NULL
           OR COALESCE(JSON_EXTRACT(config, '$.announced.waits_until') + 0 > now_at, FALSE) AS may_pause_keys,
           COALESCE(JSON_EXTRACT(CONVERT(group_limit.value USING utf8mb4), '$.throttled_until') + 0 > now_at, FALSE) AS is_throttled,
           in_flight + waiting_for_time > 0 AS is_busy -- has an event that others may have to wait for
    FROM counts LEFT JOIN {limits} group_limit ON group_limit.group_id = counts.group_id AND group_limit.id = 0
),
-- A ledger does not have the keys of its events, so this is concluded from the settings.
with_keys AS (
    SELECT with_settings.*,
           CASE WHEN has_idle_keys THEN 0
                WHEN NOT estimated THEN blocked_rows
                WHEN is_busy AND ordered_by = 'partition' THEN undelayed
                WHEN (is_busy AND ordered_by = 'key') OR (in_flight > 0 AND has_max_per_key) THEN LEAST(all_untried, undelayed)
                WHEN rate <= 0 AND NOT has_rate_per_key AND NOT may_pause_keys THEN 0 -- nothing makes a key wait
                WHEN rate > 0 AND NOT has_rate_per_key AND undelayed > blocked_rows THEN 0 -- they wait for the rate of the group
                ELSE blocked_rows END AS waiting_for_key
    FROM with_settings
),
-- Heartbeats are the limit records of group 0, with the time of the save as their version. They name each group by a
-- digest; internal/heartbeat/record.go has the format.
heartbeats AS (
    SELECT g.id AS group_id, CONVERT(h.value USING utf8mb4) COLLATE utf8mb4_bin AS beat,
           CONVERT(LEFT(TO_BASE64(UNHEX(SHA2(CONCAT(s.name, UNHEX('00'), g.name), 256))), 8) USING utf8mb4) COLLATE utf8mb4_bin AS digest
    FROM {streams} s JOIN {groups} g ON g.stream_id = s.id CROSS JOIN clock
    JOIN {limits} h ON h.group_id = 0 AND h.version > now_at - 45000000
    WHERE g.id IN (SELECT group_id FROM {ledgers} WHERE frontier < cursor_seq)
),
processes AS (
    SELECT group_id, JSON_EXTRACT(beat, '$.uptime') + 0 AS uptime,
           JSON_EXTRACT(beat, REPLACE(JSON_UNQUOTE(JSON_SEARCH(beat, 'one', CONCAT('%', digest, '%'), '!', '$.groups[*].digests')),
                                      'digests', 'concurrency')) + 0 AS handlers,
           JSON_EXTRACT(beat, CONCAT('$.activity."', digest, '".d[5]')) + 0 AS busy_per_second,
           COALESCE(JSON_EXTRACT(beat, CONCAT('$.activity."', digest, '".n[4]')) + 0, 0) AS failed_in_row
    FROM heartbeats
),
saturated AS (
    SELECT group_id FROM processes WHERE handlers > 0 AND uptime >= 10000 AND failed_in_row < 3
    GROUP BY group_id HAVING SUM(busy_per_second) >= 850000 * SUM(handlers)
),
with_free AS (
    SELECT with_keys.*,
           IF(is_paused OR is_throttled OR (ordered_by = 'partition' AND in_flight + waiting_for_time + waiting_for_key > 0),
              0, not_reached + undelayed
                 - IF(waiting_for_key > 0 AND (ordered_by = 'key' OR has_max_per_key) AND group_id IN (SELECT group_id FROM saturated),
                      0, waiting_for_key)) AS free
    FROM with_keys
),
with_most AS (
    SELECT with_free.*,
           LEAST(IF(rate > 0, CEIL(rate), SUM(free) OVER (PARTITION BY group_id)),
                 IF(max_concurrent > 0, max_concurrent - SUM(in_flight) OVER (PARTITION BY group_id), SUM(free) OVER (PARTITION BY group_id))) AS most
    FROM with_free
)
-- The first partitions of a group get what its limits leave, so that the sum is that of GroupInfo.
SELECT CONVERT(stream_name USING utf8mb4) AS stream, CONVERT(group_name USING utf8mb4) AS consumer_group, part, CAST(frontier AS SIGNED) AS frontier, last_seq,
       CAST(GREATEST(0, last_seq - IF(frontier < cursor_seq, frontier, GREATEST(frontier, first_seq - 1))) + staged_events AS SIGNED) AS events_behind,
       CAST(not_reached + in_flight + waiting_for_time + undelayed AS SIGNED) AS unfinished, not_reached,
       CAST(undelayed - waiting_for_key AS SIGNED) AS ready, CAST(in_flight AS SIGNED) AS in_flight,
       CAST(waiting_for_time AS SIGNED) AS waiting_for_time, CAST(waiting_for_key AS SIGNED) AS waiting_for_key, estimated,
       CAST(GREATEST(LEAST(free, most + free - SUM(free) OVER (PARTITION BY group_id ORDER BY part)), 0) AS SIGNED) AS claimable
FROM with_most;

INSERT IGNORE INTO {migrations} (version) VALUES (11), (-11);
