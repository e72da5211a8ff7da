-- Streams (streams.go), appends (append_write.go), reads (query.go, delivery_events.go) and staged events (tx.go,
-- tx_sequence.go). events.go expects an event's columns in the order of the read statement.
--
-- A transaction that adds events locks their partitions' rows and raises last_seq by their number, so that sequences
-- have no gaps. With IndexKeys, it also fills the keys table. An erased event has a NULL payload. watch.go wakes
-- consumers when the result of count-changes changes.

-- name: find-stream
SELECT s.id, s.created_at, s.config, EXISTS (SELECT 1 FROM {pending} w WHERE w.stream_id = s.id), TRUE FROM {streams} s WHERE s.name = $1;

-- name: find-stream-in-tx
-- The last column detects a transaction that the server has rolled back; see acknowledge-one.
SELECT id, created_at, config, FALSE, TRUE /*M! AND @@in_transaction */ FROM {streams} WHERE name = $1;

-- name: create-stream
INSERT INTO {streams} (id, name, config, created_at) VALUES ($1, $2, $3, $4);

-- name: create-partitions
INSERT INTO {partitions} (stream_id, part) VALUES $1;

-- name: configure-stream
UPDATE {streams} SET config = $3, changes = changes + 1 WHERE id = $1 AND config = $2;

-- name: lock-stream
-- This is an UPDATE because other Galera nodes notice writes, but not SELECT FOR UPDATE.
UPDATE {streams} SET changes = changes + 1 WHERE id = $1;

-- name: free-stream
SELECT id FROM {streams} WHERE id = $1 FOR UPDATE SKIP LOCKED;

-- name: streams
SELECT s.id, s.name, s.config, s.created_at, p.first_seq, p.last_seq, p.part = 0 AND EXISTS (SELECT 1 FROM {pending} w WHERE w.stream_id = s.id)
FROM {streams} s STRAIGHT_JOIN {partitions} p ON p.stream_id = s.id
WHERE $1
ORDER BY s.name, p.part;

-- name: count-changes
SELECT s.name, s.changes, COALESCE((SELECT SUM(p.last_seq) FROM {partitions} p WHERE p.stream_id = s.id), 0),
       EXISTS (SELECT 1 FROM {pending} w WHERE w.stream_id = s.id)
FROM {streams} s WHERE s.name IN ($1);

-- name: partitions
SELECT part, first_seq, last_seq FROM {partitions} WHERE stream_id = $1 ORDER BY part;

-- name: lock-partitions
SELECT part, first_seq, last_seq FROM {partitions} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND part IN ($2) ORDER BY part FOR UPDATE;

-- name: locked-partitions
{partitions} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND part IN ($2) FOR UPDATE $3;

-- name: partition-as-expected
-- Matches if the partition ends at sequence $3, or if no later event has the key $4.
{partitions} WHERE stream_id = $1 AND part = $2 AND (last_seq = $3 OR last_seq > $3 AND LENGTH($4) > 0 AND NOT EXISTS (
    SELECT 1 FROM {events} e FORCE INDEX (PRIMARY) WHERE e.stream_id = $1 AND e.part = $2 AND e.seq > $3 AND e.event_key = $4));

-- name: note-lasts
SELECT $3 INTO $4 FROM {partitions} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND part IN ($2);

-- name: last-of
MAX(CASE part WHEN $1 THEN last_seq END);

-- name: lasts
SELECT last_seq FROM {partitions} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND part IN ($2) ORDER BY part;

-- name: add-to-last
UPDATE {partitions} FORCE INDEX (PRIMARY) SET last_seq = last_seq + $3 WHERE stream_id = $1 AND part IN ($2);

-- name: reserve-sequences
-- The server's reply includes the argument of LAST_INSERT_ID, which saves a SELECT.
UPDATE {partitions} SET last_seq = LAST_INSERT_ID(last_seq + $3) WHERE stream_id = $1 AND part = $2;

-- name: set-last
UPDATE {partitions} FORCE INDEX (PRIMARY) SET last_seq = $3 WHERE stream_id = $1 AND part IN ($2);

-- name: insert-events
INSERT INTO {events} (stream_id, part, seq, ts, id, event_key, type, metadata, payload) VALUES $1;

-- name: insert-keys
INSERT INTO {keys} (stream_id, part, seq, event_key) VALUES $1;

-- name: events-by-id
SELECT part, seq, ts, id, event_key, type, metadata, payload FROM {events} FORCE INDEX (by_id) WHERE stream_id = $1 AND id IN ($2);

-- name: read
(SELECT part, seq, ts, id, event_key, type, metadata, payload FROM {events} FORCE INDEX (PRIMARY)
 WHERE stream_id = $1 AND part = $2 AND seq > $3 AND payload IS NOT NULL ORDER BY seq LIMIT $4)
UNION ALL
(SELECT part, seq, ts, id, event_key, type, metadata, payload FROM {kept} FORCE INDEX (PRIMARY)
 WHERE stream_id = $1 AND part = $2 AND seq > $3 ORDER BY seq LIMIT $4);

-- name: read-events
SELECT part, seq, ts, id, event_key, type, metadata, payload FROM {events} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND ($2);

-- name: read-kept
SELECT part, seq, ts, id, event_key, type, metadata, payload FROM {kept} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND ($2);

-- name: read-small-events
SELECT part, seq, ts, id, event_key, type, IF(LENGTH(payload) + COALESCE(LENGTH(metadata), 0) > $3, NULL, metadata),
       IF(LENGTH(payload) + COALESCE(LENGTH(metadata), 0) > $3, NULL, payload), COALESCE(LENGTH(payload) + COALESCE(LENGTH(metadata), 0), 0)
FROM {events} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND ($2);

-- name: read-small-kept
SELECT part, seq, ts, id, event_key, type, IF(LENGTH(payload) + COALESCE(LENGTH(metadata), 0) > $3, NULL, metadata),
       IF(LENGTH(payload) + COALESCE(LENGTH(metadata), 0) > $3, NULL, payload), COALESCE(LENGTH(payload) + COALESCE(LENGTH(metadata), 0), 0)
FROM {kept} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND ($2);

-- name: read-keys
SELECT part, seq, ts, id, event_key, x'', NULL, NULL, 0 FROM {events} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND ($2)
UNION ALL
SELECT part, seq, ts, id, event_key, x'', NULL, NULL, 0 FROM {kept} FORCE INDEX (PRIMARY) WHERE stream_id = $1 AND ($2);

-- name: query-without-payload
SELECT part, seq, ts, id, event_key, type, metadata, 'null' FROM $2
WHERE stream_id = $1 AND payload IS NOT NULL AND $3 ORDER BY $4 LIMIT $5;

-- name: query
SELECT part, seq, ts, id, event_key, type, metadata, payload FROM $2
WHERE stream_id = $1 AND payload IS NOT NULL AND $3 ORDER BY $4 LIMIT $5;

-- name: show-time-index
SHOW INDEX FROM {events} WHERE Key_name = 'by_time';

-- name: count-by-time
SELECT COUNT(*) FROM (SELECT 1 FROM {events} FORCE INDEX (by_time) WHERE stream_id = $1 AND $2 LIMIT $3) limited;

-- name: through-index
{events} FORCE INDEX ($1);

-- name: through-keys
{keys} FORCE INDEX (by_key) STRAIGHT_JOIN {events} FORCE INDEX (PRIMARY) USING (stream_id, part, seq, event_key);

-- name: insert-staged
INSERT INTO {pending} (stream_id, part, arrival, ts, id, event_key, type, metadata, payload) VALUES $1;

-- name: events-and-staged-by-id
SELECT part, seq, ts, id, event_key, type, metadata, payload FROM {events} FORCE INDEX (by_id) WHERE stream_id = $1 AND id IN ($2)
UNION ALL
SELECT part, 0, ts, id, event_key, type, metadata, payload FROM {pending} FORCE INDEX (by_id) WHERE stream_id = $1 AND id IN ($2);

-- name: oldest-staged
-- A locking read would wait for open transactions.
SELECT arrival, part, LENGTH(payload) + COALESCE(LENGTH(metadata), 0) FROM {pending} FORCE INDEX (by_stream)
WHERE stream_id = $1 ORDER BY arrival LIMIT $2;

-- name: newest-staged
SELECT arrival FROM {pending} FORCE INDEX (by_stream) WHERE stream_id = $1 ORDER BY arrival DESC LIMIT 1;

-- name: any-staged
DUAL WHERE EXISTS (SELECT 1 FROM {pending} FORCE INDEX (by_stream) WHERE stream_id = $1);

-- name: all-staged
SELECT arrival, part FROM {pending} FORCE INDEX (by_stream) WHERE stream_id = $1 ORDER BY arrival;

-- name: staged-among
{pending} FORCE INDEX (PRIMARY) WHERE arrival IN ($1);

-- name: still-staged
SELECT arrival, part FROM $1 ORDER BY arrival;

-- name: moved-rows
{pending} w FORCE INDEX (PRIMARY) STRAIGHT_JOIN {partitions} p FORCE INDEX (PRIMARY) ON p.stream_id = $1 AND p.part = w.part
WHERE w.arrival IN ($2);

-- name: move-events
-- $2 maps each arrival number to the event's offset from the end of its partition. With a join instead of CASE, MariaDB
-- would copy all payloads to a temporary table.
INSERT INTO {events} (stream_id, part, seq, ts, id, event_key, type, metadata, payload)
SELECT $1, w.part, p.last_seq + CASE w.arrival $2 END, w.ts, w.id, w.event_key, w.type, w.metadata, w.payload FROM $3;

-- name: move-keys
INSERT INTO {keys} (stream_id, part, seq, event_key)
SELECT $1, w.part, p.last_seq + CASE w.arrival $2 END, w.event_key FROM $3 AND LENGTH(w.event_key) > 0;

-- name: read-staged
SELECT part, arrival, ts, id, event_key, type, metadata, payload FROM {pending} FORCE INDEX (PRIMARY) WHERE arrival IN ($1) ORDER BY arrival;

-- name: remove-staged
-- With WHERE arrival IN (...), the server may scan the table and wait for rows of open transactions.
DELETE w FROM ($1) moved STRAIGHT_JOIN {pending} w FORCE INDEX (PRIMARY) ON w.arrival = moved.arrival;
