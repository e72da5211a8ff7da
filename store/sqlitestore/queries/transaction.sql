-- The store's own transactions (writer_run.go) must take the write lock immediately, because a transaction that starts
-- with a read fails if another connection writes in the meantime. tx.go wraps each call in a user's transaction in the
-- savepoint, and runs begin-deferred only to test whether that transaction is still open.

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
