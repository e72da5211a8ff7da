-- Restores the triggers that count dead letters, and counts anew. EnsureSchema runs it in one transaction, if
-- inspect_schema.sql finds one missing or disabled. The definitions must be those of the migrations. prependLocks finds
-- the tables to lock by the lines with CREATE.
-- Callers: describeDefect in schema_inspect.go.

-- The first statement keeps others from changing dead letters until the commit.
CREATE OR REPLACE TRIGGER {=count_added} AFTER INSERT ON {rejected} REFERENCING NEW TABLE AS changed EXECUTE FUNCTION {count_rejected}();
CREATE OR REPLACE TRIGGER {=count_removed} AFTER DELETE ON {rejected} REFERENCING OLD TABLE AS changed EXECUTE FUNCTION {count_rejected}();
CREATE OR REPLACE TRIGGER {=count_truncated} AFTER TRUNCATE ON {rejected} EXECUTE FUNCTION {count_rejected}();
DELETE FROM {rejected_counts};
INSERT INTO {rejected_counts} (group_id, partition, letters)
SELECT r.group_id, r.partition, count(*) FROM {rejected} r GROUP BY r.group_id, r.partition;
