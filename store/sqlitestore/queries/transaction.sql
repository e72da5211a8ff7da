-- writer_run.go begins and ends the store's own transactions. They must take the write lock at once: a transaction that
-- reads first fails if another connection writes meanwhile. tx.go puts each call in your transaction into the
-- savepoint. It runs begin-deferred only as a test, which fails while your transaction is open.

-- name: begin
BEGIN IMMEDIATE;

-- name: begin-deferred
BEGIN DEFERRED;

-- name: commit
COMMIT;

-- name: rollback
ROLLBACK;

-- name: savepoint
SAVEPOINT {call};

-- name: release
RELEASE {call};

-- name: rollback-to
ROLLBACK TO {call};

-- name: busy-timeout
PRAGMA busy_timeout;
