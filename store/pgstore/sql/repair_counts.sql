-- Restores the triggers that count dead letters, and recounts. EnsureSchema runs it in one transaction when
-- inspect_schema.sql finds a trigger missing or disabled. The definitions must match the migrations, and prependLocks
-- finds the tables to lock from the CREATE lines.
-- Callers: describeDefect in schema_inspect.go.

-- The first statement's lock stops others from changing dead letters until the commit.
CREATE OR REPLACE TRIGGER {=count_added} AFTER INSERT ON {rejected} REFERENCING NEW TABLE AS changed EXECUTE FUNCTION {count_rejected}();
CREATE OR REPLACE TRIGGER {=count_removed} AFTER DELETE ON {rejected} REFERENCING OLD TABLE AS changed EXECUTE FUNCTION {count_rejected}();
CREATE OR REPLACE TRIGGER {=count_truncated} AFTER TRUNCATE ON {rejected} EXECUTE FUNCTION {count_rejected}();
DELETE FROM {rejected_counts};
INSERT INTO {rejected_counts} (group_id, partition, letters)
SELECT r.group_id, r.partition, count(*) FROM {rejected} r GROUP BY r.group_id, r.partition;
