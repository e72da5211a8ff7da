-- Each Trim looks for groups whose deletion was interrupted. Without this index, it reads the groups of all streams.

CREATE INDEX {=groups_deleted} ON {groups} (id) WHERE name IS NULL;

INSERT INTO {migrations} (version) VALUES (-23);
