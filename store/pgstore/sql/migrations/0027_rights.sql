-- What the functions of the next migration need.

INSERT INTO {migrations} (version) VALUES (-27);
