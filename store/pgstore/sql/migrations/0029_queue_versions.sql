-- Each version of a queue gets its own place in the indexes. Under one key, each search and each check of uniqueness
-- would read all versions that an old snapshot keeps. The functions before migration 28 need the former key.

ALTER TABLE {queues} DROP CONSTRAINT {=queues_pkey}, ADD PRIMARY KEY (group_id, partition, lane, is_delayed, turn, version);

DROP INDEX {queues_turn};
CREATE INDEX {=queues_turn} ON {queues} (group_id, partition, is_delayed, turn, first_sequence, version) WHERE turn >= 0;

INSERT INTO {migrations} (version) VALUES (-29);
