-- The number of dead letters up to a sequence, for partitions that have many. deadletter_counts.go has the rules.
CREATE TABLE IF NOT EXISTS {rejected_counts} (
    group_id   BIGINT NOT NULL,
    part       SMALLINT NOT NULL,
    seq        BIGINT NOT NULL, -- up to which they were counted
    first_seq  BIGINT NOT NULL, -- of the first dead letter
    letters    BIGINT NOT NULL,
    failed_at  BIGINT NOT NULL, -- the latest
    counted_at BIGINT NOT NULL,
    PRIMARY KEY (group_id, part)
) ENGINE = InnoDB;

INSERT IGNORE INTO {migrations} (version) VALUES (5), (-5);
