-- Nobody has to count dead letters. Triggers keep their number, also for processes of earlier releases.

-- This migration needs a transaction of its own.
-- It reads all dead letters, so it must not hold the locks of other migrations. Only calls that write dead letters or their copies wait for it.
-- The locks come first, so that a lock timeout wastes no work. LOCK alone would need a transaction block.
DO $$ BEGIN
    LOCK TABLE {rejected} IN SHARE ROW EXCLUSIVE MODE;
    LOCK TABLE {kept} IN SHARE MODE;
END $$;

CREATE TABLE {rejected_counts} (
    group_id  bigint  NOT NULL,
    letters   bigint  NOT NULL,
    partition integer NOT NULL,
    PRIMARY KEY (group_id, partition)
) WITH (fillfactor = 50);

-- Each role may do with the new table what it may do with the dead letters. The triggers need all four privileges.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT CASE WHEN a.privilege_type IN ('INSERT', 'DELETE') THEN 'SELECT, INSERT, UPDATE, DELETE' ELSE a.privilege_type END AS privileges,
               CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid = $n${rejected}$n$::regclass
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', given.privileges, $n${rejected_counts}$n$, given.role);
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION {count_rejected}() RETURNS trigger LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM {rejected_counts};
        RETURN NULL;
    END IF;
    INSERT INTO {rejected_counts} AS c (group_id, partition, letters)
    SELECT r.group_id, r.partition, CASE TG_OP WHEN 'INSERT' THEN count(*) ELSE -count(*) END
    FROM changed r GROUP BY r.group_id, r.partition ORDER BY r.group_id, r.partition
    ON CONFLICT (group_id, partition) DO UPDATE SET letters = c.letters + excluded.letters;
    IF TG_OP = 'DELETE' THEN
        DELETE FROM {rejected_counts} c USING (SELECT DISTINCT r.group_id, r.partition FROM changed r) r
        WHERE c.group_id = r.group_id AND c.partition = r.partition AND c.letters <= 0;
    END IF;
    RETURN NULL;
END $$;

CALL {set_search_path}($n${count_rejected}$n$);

CREATE OR REPLACE TRIGGER {=count_added} AFTER INSERT ON {rejected} REFERENCING NEW TABLE AS changed EXECUTE FUNCTION {count_rejected}();
CREATE OR REPLACE TRIGGER {=count_removed} AFTER DELETE ON {rejected} REFERENCING OLD TABLE AS changed EXECUTE FUNCTION {count_rejected}();
CREATE OR REPLACE TRIGGER {=count_truncated} AFTER TRUNCATE ON {rejected} EXECUTE FUNCTION {count_rejected}();

INSERT INTO {rejected_counts} (group_id, partition, letters)
SELECT r.group_id, r.partition, count(*) FROM {rejected} r GROUP BY r.group_id, r.partition;

-- An erasure finds the copies of old dead letters without reading them all.
CREATE INDEX {=kept_id} ON {kept} (id);
CREATE INDEX {=kept_key} ON {kept} (key);

INSERT INTO {migrations} (version) VALUES (-21);
