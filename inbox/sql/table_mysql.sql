CREATE TABLE IF NOT EXISTS rheo_inbox (
    stream          varbinary(255) NOT NULL, -- binary, so that case, accents and spaces count
    consumer_group  varbinary(255) NOT NULL,
    event_partition integer        NOT NULL,
    event_id        varbinary(255) NOT NULL, -- unique in its partition
    handled_at      bigint         NOT NULL, -- seconds since 1970
    token           bigint         NOT NULL, -- random, so that a transaction recognizes its own rows
    PRIMARY KEY (stream, consumer_group, event_partition, event_id)
) ENGINE = InnoDB
