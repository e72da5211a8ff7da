-- count_rejected is a trigger function that maintains the number of dead letters per group and partition, which
-- sql/groups.sql reports. Its triggers (sql/repair_counts.sql) name their transition table "changed".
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
