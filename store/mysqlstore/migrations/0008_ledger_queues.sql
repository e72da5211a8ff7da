-- The rows on which calls wait for a ledger. They hold no data; delivery_queue.go has the reason.
CREATE TABLE IF NOT EXISTS {ledger_queues} (
    group_id BIGINT NOT NULL,
    queue    TINYINT NOT NULL,
    part     SMALLINT NOT NULL,
    PRIMARY KEY (group_id, queue, part)
) ENGINE = InnoDB;

INSERT IGNORE INTO {migrations} (version) VALUES (8), (-8);
