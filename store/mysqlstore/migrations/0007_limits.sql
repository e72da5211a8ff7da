-- The times before which the keys of a group get nothing: its rates, throttles and the pauses of keys. store.LimitRecord explains the columns.
CREATE TABLE IF NOT EXISTS {limits} (
    group_id BIGINT NOT NULL,
    id       BIGINT NOT NULL,
    version  BIGINT NOT NULL,
    expires  BIGINT NOT NULL,
    value    BLOB NOT NULL,
    PRIMARY KEY (group_id, id),
    KEY by_expiry (group_id, expires)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

INSERT IGNORE INTO {migrations} (version) VALUES (7), (-7);
