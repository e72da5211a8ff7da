-- Lease rows, for lease_rows*.go and tx_ack.go. They live in the limits table: group_id is negated, id combines the
-- partition and sequence, version is the claim (fencing token), and expires turns positive when the event is
-- acknowledged. A statement should lock only the rows that it is given, or it will wait for other handlers'
-- transactions.

-- name: add-lease-rows
INSERT INTO {limits} (group_id, id, version, expires, value) VALUES $1 ON DUPLICATE KEY UPDATE version = VALUES(version), expires = VALUES(expires);

-- name: given-lease-rows
-- The IDs are joined from the derived table $2, because with WHERE id IN (...), the server may lock other rows too, and
-- wait for their transactions.
($2) given STRAIGHT_JOIN {limits} r FORCE INDEX (PRIMARY) ON r.group_id = $1 AND r.id = given.id;

-- name: remove-lease-rows
DELETE r FROM $1;

-- name: set-lease-rows
UPDATE $1 SET r.expires = $2;

-- name: lock-lease-rows
-- The LIMIT overrides any sql_select_limit in the user's transaction.
SELECT r.id, r.version, r.expires FROM $1 LIMIT 1000000 FOR UPDATE;

-- name: lock-free-lease-rows
SELECT r.id, r.version, r.expires FROM $1 FOR UPDATE SKIP LOCKED;

-- name: any-acknowledged-or-locked
-- The state is tested outside the locking subquery, because READ COMMITTED would unlock the rows that fail a condition
-- inside it. If fewer than the $2 given rows are free, a non-locking read tells locked rows from missing ones.
(SELECT MAX(r.expires) AS state, COUNT(*) AS free_rows FROM $1 FOR UPDATE SKIP LOCKED) found_rows
WHERE state > 0 OR free_rows < $2 AND free_rows < (SELECT COUNT(*) FROM $1);

-- name: lease-rows-between
group_id = $1 AND id BETWEEN $2 AND $3;

-- name: read-lease-rows
SELECT id, version, expires, group_id FROM {limits} FORCE INDEX (PRIMARY) WHERE $1;

-- name: recent-acknowledgements
-- This is appended to due-ledgers and reuses its columns, with partition -1, the claim as the version and the row ID as
-- the cursor. The row IDs of the partition start at $3. The lower bound on r.id limits how many deleted rows the scan
-- visits.
UNION ALL
SELECT -1, r.version, r.id, NULL, r.expires, 0, FALSE, 0, x'', FALSE, 0
FROM {ledgers} l STRAIGHT_JOIN {limits} r FORCE INDEX (PRIMARY)
WHERE l.group_id = $1 AND l.part = $2 AND r.group_id = 0 - $1 AND r.expires > 0
  AND r.id > $3 + GREATEST(l.frontier, l.cursor_seq - 5000) AND r.id <= $3 + l.cursor_seq;

-- name: lock-all-lease-rows
SELECT id, version, expires FROM {limits} FORCE INDEX (PRIMARY) WHERE group_id = $1 FOR UPDATE;

-- name: delete-lease-rows
DELETE r FROM {limits} r FORCE INDEX (PRIMARY) WHERE group_id = $1;

-- name: acknowledge-one
-- If a deadlock has rolled back the user's transaction, this update would autocommit. Only MariaDB can detect that
-- within a statement, so the check is in a /*M! comment, which MySQL ignores. tx_check.go has the check for MySQL.
UPDATE {limits} FORCE INDEX (PRIMARY) SET expires = $4 WHERE group_id = $1 AND id = $2 AND version = $3 AND expires = 0 /*M! AND @@in_transaction */;

-- name: acknowledge-many
UPDATE $1 SET r.expires = $2 WHERE r.version = given.claim AND r.expires = 0 /*M! AND @@in_transaction */;

-- name: id-and-claim
SELECT $1 AS id, $2 AS claim;

-- name: ledgers-and-lease-rows
-- The ledgers are read first because SERIALIZABLE locks what it reads, and writers lock ledgers before lease rows.
SELECT l.part, l.cursor_seq, l.ledger, 0, 0, 0
FROM ($2) wanted STRAIGHT_JOIN {ledgers} l FORCE INDEX (PRIMARY) ON l.group_id = $1 AND l.part = wanted.part
UNION ALL
SELECT 0, 0, NULL, r.id, r.version, r.expires FROM $3;

-- name: time-of-event
SELECT $1, COALESCE((SELECT ts FROM {events} WHERE stream_id = $2 AND part = $3 AND seq = $4),
                    (SELECT ts FROM {kept} WHERE stream_id = $2 AND part = $3 AND seq = $4));
