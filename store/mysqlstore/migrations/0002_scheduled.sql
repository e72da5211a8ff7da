-- Scheduled events wait here until they are appended.
CREATE TABLE IF NOT EXISTS {scheduled} (
    stream_id BIGINT NOT NULL,
    event_key VARBINARY(1024) NOT NULL,
    name      VARBINARY(255) NOT NULL,
    due       BIGINT NOT NULL,
    version   VARBINARY(64) NOT NULL,
    bytes     INT NOT NULL, -- of the payload and the metadata
    part      SMALLINT NOT NULL,
    ts        BIGINT NOT NULL, -- the year 1 if the event has none
    id        VARBINARY(255) NOT NULL,
    type      VARBINARY(255) NOT NULL,
    metadata  MEDIUMBLOB,
    payload   LONGBLOB NOT NULL,
    PRIMARY KEY (stream_id, event_key, name),
    KEY by_due (stream_id, due, version, bytes)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

INSERT IGNORE INTO {migrations} (version) VALUES (2), (-2);
