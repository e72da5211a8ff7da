-- If many events wait for a time or behind their key, they leave the ledger for rows. Package waiting explains the columns.
CREATE TABLE IF NOT EXISTS {waiting} (
    set_id    BIGINT NOT NULL,
    group_id  BIGINT NOT NULL,
    part      SMALLINT NOT NULL,
    first_seq BIGINT NOT NULL,
    last_seq  BIGINT NOT NULL,
    lane      BIGINT NOT NULL,
    lane_rank BIGINT NOT NULL,
    turn      BIGINT NOT NULL,
    due_at    BIGINT NOT NULL,
    attempt   BIGINT NOT NULL,
    reason    BLOB NOT NULL,
    PRIMARY KEY (set_id, last_seq),
    KEY by_lane (set_id, lane, lane_rank, last_seq),
    KEY by_turn (set_id, turn, last_seq)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

INSERT IGNORE INTO {migrations} (version) VALUES (4), (-4);
