-- name: settings
SHOW SESSION VARIABLES WHERE Variable_name IN (
    'version', 'max_allowed_packet', 'autocommit', 'tx_isolation', 'transaction_isolation', 'innodb_snapshot_isolation',
    'wsrep_on', 'wsrep_sync_wait');

-- name: schema-version
SELECT COALESCE(MAX(version), 0) FROM {migrations};

-- name: clock
TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6));

-- name: now
SELECT $1;

-- name: read-committed
SET TRANSACTION ISOLATION LEVEL READ COMMITTED;

-- name: begin
START TRANSACTION;

-- name: commit
-- The setting completion_type changes what COMMIT and ROLLBACK alone mean.
COMMIT AND NO CHAIN NO RELEASE;

-- name: rollback
ROLLBACK AND NO CHAIN NO RELEASE;

-- name: find-abandoned
SELECT id FROM information_schema.processlist WHERE LOCATE($1, CAST(LEFT(info, 200) AS BINARY)) > 0;

-- name: kill
KILL CONNECTION $1;
