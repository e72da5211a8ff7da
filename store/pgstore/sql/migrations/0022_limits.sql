-- The times before which the keys of a group get nothing: its rates, throttles and the pauses of keys. store.LimitRecord explains the columns.

CREATE TABLE {limits} (
    group_id bigint NOT NULL,
    id       bigint NOT NULL,
    version  bigint NOT NULL,
    expires  bigint NOT NULL,
    value    text   NOT NULL,
    PRIMARY KEY (group_id, id)
) WITH (autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 500);

-- The condition is always true. It keeps a search by ID from using this index, even with wrong statistics.
CREATE INDEX {=limits_expires} ON {limits} (group_id, expires) WHERE expires >= 0;

-- Each role may do with the new table what it may do with the ledgers or the waiting events.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT a.privilege_type, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid IN ($n${ledgers}$n$::regclass, $n${waiting}$n$::regclass)
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', given.privilege_type, $n${limits}$n$, given.role);
    END LOOP;
END $$;

INSERT INTO {migrations} (version) VALUES (-22);
