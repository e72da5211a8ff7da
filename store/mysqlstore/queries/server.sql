-- Statements for settings (settings.go), migrations (schema.go, schema_inspect.go), the time (clock.go), transactions
-- (conn.go) and scripts (script.go). They run on the user's pooled connections, so any setting that they change must be
-- restored. count-for-check shares its session variables with fail-unless-count, last-check and and-all-counted
-- (groups.sql).

-- name: despite-limits
-- A prefix for the settings statement, in case the connection's limits would truncate or refuse it. The result then
-- shows the values given here. MySQL ignores the prefix.
/*M! SET STATEMENT sql_select_limit = 100, max_join_size = 100000 FOR */;

-- name: settings
SHOW SESSION VARIABLES WHERE Variable_name IN (
    'version', 'max_allowed_packet', 'autocommit', 'tx_isolation', 'transaction_isolation', 'innodb_snapshot_isolation',
    'wsrep_on', 'wsrep_sync_wait', 'sql_select_limit', 'max_join_size', 'sql_safe_updates', 'sql_auto_is_null', 'unique_checks',
    'max_sort_length', 'log_bin', 'binlog_format', 'sql_mode');

-- name: autocommit
-- The LIMIT overrides any sql_select_limit in the user's transaction.
SELECT @@SESSION.autocommit LIMIT 1;

-- name: any-stream
SELECT id FROM {streams} LIMIT 1;

-- name: schema-version
SELECT COALESCE(MAX(version), 0) FROM {migrations} WHERE version > 0;

-- name: create-schema-lease
CREATE TABLE IF NOT EXISTS {schema_lease} (id INT NOT NULL PRIMARY KEY, holder BIGINT NOT NULL, expires_at BIGINT NOT NULL) ENGINE = InnoDB;

-- name: insert-schema-lease
INSERT IGNORE INTO {schema_lease} (id, holder, expires_at) VALUES (1, 0, 0);

-- name: take-schema-lease
UPDATE {schema_lease} SET holder = $1, expires_at = $2 + $3 WHERE id = 1 AND (holder = $1 OR expires_at < $2);

-- name: end-schema-lease
UPDATE {schema_lease} SET expires_at = 0 WHERE id = 1 AND holder = $1;

-- name: limit-lock-wait
-- Also turns off MariaDB's EMPTY_STRING_IS_NULL, with which a view would be stored with NULL in place of each empty string.
SET @rheo_lock_wait_timeout = @@SESSION.lock_wait_timeout, SESSION lock_wait_timeout = 1
/*M! , @rheo_sql_mode = @@SESSION.sql_mode, SESSION sql_mode = REPLACE(@@SESSION.sql_mode, 'EMPTY_STRING_IS_NULL', SPACE(0)) */;

-- name: restore-lock-wait
SET SESSION lock_wait_timeout = @rheo_lock_wait_timeout /*M! , SESSION sql_mode = @rheo_sql_mode */;

-- name: find-tables
SELECT table_name FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name IN ($1);

-- name: view-definitions
-- A database user sees only the views on which it has a privilege, and needs SHOW VIEW to see their definitions.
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
-- The completion_type setting changes what a plain COMMIT or ROLLBACK does.
COMMIT AND NO CHAIN NO RELEASE;

-- name: rollback
ROLLBACK AND NO CHAIN NO RELEASE;

-- name: two-statements
DO 1; DO 2;

-- name: two-statements-with-parameter
DO ?; DO 2;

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
-- $1 is the tag that find-abandoned searches for. It is repeated here because the process list shows each statement of
-- a script separately.
SELECT $1 COUNT(*), $2 INTO @rheo_count, @rheo_check FROM $3;

-- name: fail-unless-count
-- Fails by making the scalar subquery return two rows; see sendScript.
SET @rheo_passed = (SELECT 1 UNION ALL SELECT 1 FROM DUAL WHERE @rheo_count <> $1);

-- name: last-check
SELECT @rheo_check, @rheo_count;

-- name: find-abandoned
SELECT id FROM information_schema.processlist WHERE LOCATE($1, CAST(LEFT(info, 200) AS BINARY)) > 0;

-- name: kill
KILL CONNECTION $1;
