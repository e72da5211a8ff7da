SELECT {set_local}('session_replication_role', 'origin') WHERE current_setting('session_replication_role') = 'replica';
INSERT INTO {acked} (group_id, partition, sequence, claim, taken) VALUES
