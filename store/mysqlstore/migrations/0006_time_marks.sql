-- Time marks: the earliest and the latest timestamp of blocks of events. With them, a query by time reads only the blocks that it needs.
-- The table begins empty, and Rheo fills it as it goes. You may empty it at any time.
CREATE TABLE IF NOT EXISTS {time_marks} (
    stream_id BIGINT NOT NULL,
    part      SMALLINT NOT NULL,
    last_seq  BIGINT NOT NULL,
    first_seq BIGINT NOT NULL,
    oldest    BIGINT NOT NULL,
    newest    BIGINT NOT NULL,
    PRIMARY KEY (stream_id, part, last_seq, first_seq)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

INSERT IGNORE INTO {migrations} (version) VALUES (6), (-6);
