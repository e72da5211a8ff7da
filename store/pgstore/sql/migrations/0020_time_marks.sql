-- Time marks: the earliest and the latest timestamp of blocks of events, in microseconds since 1970. With them, a query by time reads only the
-- blocks that it needs. The table begins empty, and Rheo fills it as it goes. You may empty it at any time.

CREATE TABLE {time_marks} (
    stream_id bigint  NOT NULL REFERENCES {streams} ON DELETE CASCADE,
    first     bigint  NOT NULL,
    last      bigint  NOT NULL,
    oldest    bigint  NOT NULL,
    newest    bigint  NOT NULL,
    partition integer NOT NULL,
    PRIMARY KEY (stream_id, partition, last, first)
);

-- Each role may do with the new table what it may do with the events.
DO $$
DECLARE
    given record;
BEGIN
    FOR given IN
        SELECT a.privilege_type, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS role
        FROM pg_class c, aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.oid = $n${events}$n$::regclass
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', given.privilege_type, $n${time_marks}$n$, given.role);
    END LOOP;
END $$;

INSERT INTO {migrations} (version) VALUES (-20);
