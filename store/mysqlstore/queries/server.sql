-- Statements about the server and the connection: settings (settings.go), migrations (schema.go, schema_inspect.go),
-- the time (clock.go), transactions and abandoned statements (conn.go), and the parts of scripts (script.go). They run
-- on connections of your pool, so a changed setting must be restored. count-for-check, fail-unless-count and last-check
-- share their variables, and so does and-all-counted in groups.sql.

-- name: despite-limits
-- It goes before the next statement, which then shows these values. Only MariaDB has it.
/*M! SET STATEMENT sql_select_limit = 100, max_join_size = 100000 FOR */;

-- name: settings
SHOW SESSION VARIABLES WHERE Variable_name IN (
    'version', 'max_allowed_packet', 'autocommit', 'tx_isolation', 'transaction_isolation', 'innodb_snapshot_isolation',
    'wsrep_on', 'wsrep_sync_wait', 'sql_select_limit', 'max_join_size', 'sql_safe_updates', 'sql_auto_is_null', 'unique_checks',
    'max_sort_length', 'log_bin', 'binlog_format', 'sql_mode');

-- name: any-stream
SELECT id FROM {streams} LIMIT 1;

-- name: schema-version
-- The row -N says that migration N only added things.
SELECT COALESCE(MAX(version), 0), COALESCE(MAX(CASE WHEN -version NOT IN (SELECT version FROM {migrations}) THEN version END), 0)
FROM {migrations};

-- name: create-schema-lease
CREATE TABLE IF NOT EXISTS {schema_lease} (id INT NOT NULL PRIMARY KEY, holder BIGINT NOT NULL, expires_at BIGINT NOT NULL) ENGINE = InnoDB;

-- name: insert-schema-lease
INSERT IGNORE INTO {schema_lease} (id, holder, expires_at) VALUES (1, 0, 0);

-- name: take-schema-lease
UPDATE {schema_lease} SET holder = $1, expires_at = $2 + $3 WHERE id = 1 AND (holder = $1 OR expires_at < $2);

-- name: end-schema-lease
UPDATE {schema_lease} SET expires_at = 0 WHERE id = 1 AND holder = $1;

-- name: limit-lock-wait
SET @rheo_lock_wait_timeout = @@SESSION.lock_wait_timeout, SESSION lock_wait_timeout = 1;

-- name: restore-lock-wait
SET SESSION lock_wait_timeout = @rheo_lock_wait_timeout;

-- name: view-definitions
-- A user sees only the views on which it has a privilege, and their definitions only with SHOW VIEW.
SELECT table_name, view_definition, table_schema FROM information_schema.views WHERE table_schema = DATABASE();

-- name: open-view
SELECT 1 FROM $1 LIMIT 0;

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

-- name: two-statements
DO 1; DO 2;

-- name: block
BEGIN NOT ATOMIC
DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK AND NO CHAIN NO RELEASE; RESIGNAL; END;
$1;
END;

-- name: union-all
$1;

-- name: count
SELECT COUNT(*) FROM $1;

-- name: count-for-check
-- $1 is the comment by which find-abandoned knows the statement. The server shows each statement of a script by itself.
SELECT $1 COUNT(*), $2 INTO @rheo_count, @rheo_check FROM $3;

-- name: fail-unless-count
-- MySQL has IF and SIGNAL only in stored procedures. But a subquery with two rows is an error everywhere.
SET @rheo_passed = (SELECT 1 UNION ALL SELECT 1 FROM DUAL WHERE @rheo_count <> $1);

-- name: last-check
SELECT @rheo_check, @rheo_count;

-- name: find-abandoned
SELECT id FROM information_schema.processlist WHERE LOCATE($1, CAST(LEFT(info, 200) AS BINARY)) > 0;

-- name: kill
KILL CONNECTION $1;
