-- MySQL commits each of these statements by itself, so each can run again.
-- Texts are bytes, so that no collation or character set changes or confuses them.
-- Times are microseconds since 1970, so that no time zone does.
CREATE TABLE IF NOT EXISTS {migrations} (
    version INT NOT NULL PRIMARY KEY
) ENGINE = InnoDB;

-- Processes that call EnsureSchema take turns with this table. They create it before all others.
CREATE TABLE IF NOT EXISTS {schema_lease} (
    id         INT NOT NULL PRIMARY KEY,
    holder     BIGINT NOT NULL,
    expires_at BIGINT NOT NULL
) ENGINE = InnoDB;

CREATE TABLE IF NOT EXISTS {streams} (
    id         BIGINT NOT NULL PRIMARY KEY, -- random, so it is not used again after you restore a backup
    name       VARBINARY(255) NOT NULL,
    config     BLOB NOT NULL,
    created_at BIGINT NOT NULL,
    changes    BIGINT NOT NULL DEFAULT 0,   -- tells other processes to look at the stream
    UNIQUE KEY by_name (name)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

-- An append locks the row of its partition, so sequences have no gaps.
CREATE TABLE IF NOT EXISTS {partitions} (
    stream_id BIGINT NOT NULL,
    part      SMALLINT NOT NULL,
    first_seq BIGINT NOT NULL DEFAULT 1,
    last_seq  BIGINT NOT NULL DEFAULT 0,
    PRIMARY KEY (stream_id, part)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

CREATE TABLE IF NOT EXISTS {events} (
    stream_id BIGINT NOT NULL,
    part      SMALLINT NOT NULL,
    seq       BIGINT NOT NULL,
    ts        BIGINT NOT NULL,
    id        VARBINARY(255) NOT NULL,
    event_key VARBINARY(1024) NOT NULL,
    type      VARBINARY(255) NOT NULL,
    metadata  MEDIUMBLOB,
    payload   LONGBLOB, -- NULL if the event was erased
    PRIMARY KEY (stream_id, part, seq),
    UNIQUE KEY by_id (stream_id, id, part)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

-- The keys of streams with IndexKeys. An index on the events themselves would slow down all streams.
CREATE TABLE IF NOT EXISTS {keys} (
    stream_id BIGINT NOT NULL,
    part      SMALLINT NOT NULL,
    seq       BIGINT NOT NULL,
    event_key VARBINARY(1024) NOT NULL,
    PRIMARY KEY (stream_id, part, seq),
    KEY by_key (stream_id, event_key, part, seq)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

-- Copies of old events that a group still needs.
CREATE TABLE IF NOT EXISTS {kept} (
    stream_id BIGINT NOT NULL,
    part      SMALLINT NOT NULL,
    seq       BIGINT NOT NULL,
    ts        BIGINT NOT NULL,
    id        VARBINARY(255) NOT NULL,
    event_key VARBINARY(1024) NOT NULL,
    type      VARBINARY(255) NOT NULL,
    metadata  MEDIUMBLOB,
    payload   LONGBLOB NOT NULL,
    PRIMARY KEY (stream_id, part, seq)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

-- Events of your transactions. They move to the log after the commit.
CREATE TABLE IF NOT EXISTS {pending} (
    stream_id BIGINT NOT NULL,
    part      SMALLINT NOT NULL,
    arrival   BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
    ts        BIGINT NOT NULL,
    id        VARBINARY(255) NOT NULL,
    event_key VARBINARY(1024) NOT NULL,
    type      VARBINARY(255) NOT NULL,
    metadata  MEDIUMBLOB,
    payload   LONGBLOB NOT NULL,
    KEY by_stream (stream_id, arrival),
    KEY by_id (stream_id, id)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

CREATE TABLE IF NOT EXISTS {groups} (
    id           BIGINT NOT NULL PRIMARY KEY, -- random
    stream_id    BIGINT NOT NULL,
    name         VARBINARY(255) NOT NULL,
    config       MEDIUMBLOB NOT NULL,
    paused_until BIGINT NOT NULL DEFAULT 0,   -- repeats what config says
    created_at   BIGINT NOT NULL,
    seen_at      BIGINT NOT NULL,
    UNIQUE KEY by_name (stream_id, name)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

-- The progress of a group in a partition. The numbers repeat what the ledger says, for statements that cannot decode it.
CREATE TABLE IF NOT EXISTS {ledgers} (
    group_id   BIGINT NOT NULL,
    part       SMALLINT NOT NULL,
    version    BIGINT NOT NULL,
    cursor_seq BIGINT NOT NULL,
    frontier   BIGINT NOT NULL,
    due_at     BIGINT NOT NULL DEFAULT 9223372036854775807,
    held_until BIGINT NOT NULL DEFAULT 0,
    ledger     LONGBLOB NOT NULL,
    PRIMARY KEY (group_id, part)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

CREATE TABLE IF NOT EXISTS {rejected} (
    group_id  BIGINT NOT NULL,
    part      SMALLINT NOT NULL,
    seq       BIGINT NOT NULL,
    attempts  BIGINT NOT NULL,
    reason    BLOB NOT NULL,
    failed_at BIGINT NOT NULL,
    PRIMARY KEY (group_id, part, seq)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

-- Deleted streams and groups that may have left events or dead letters.
CREATE TABLE IF NOT EXISTS {deleted} (
    id BIGINT NOT NULL PRIMARY KEY
) ENGINE = InnoDB;

-- The views are for people. Their times are in UTC.
CREATE OR REPLACE SQL SECURITY INVOKER VIEW {event_log} AS
SELECT CONVERT(s.name USING utf8mb4) AS stream, e.part, e.seq, CONVERT(e.id USING utf8mb4) AS id,
       TIMESTAMPADD(MICROSECOND, e.ts, TIMESTAMP '1970-01-01 00:00:00') AS ts,
       CONVERT(e.event_key USING utf8mb4) AS event_key, CONVERT(e.type USING utf8mb4) AS type,
       CONVERT(e.metadata USING utf8mb4) AS metadata, CONVERT(e.payload USING utf8mb4) AS payload
FROM {streams} s
JOIN {events} e ON e.stream_id = s.id;

CREATE OR REPLACE SQL SECURITY INVOKER VIEW {lag} AS
SELECT CONVERT(s.name USING utf8mb4) AS stream, CONVERT(g.name USING utf8mb4) AS consumer_group, l.part, l.frontier, p.last_seq,
       GREATEST(0, p.last_seq - IF(l.frontier < l.cursor_seq, l.frontier, GREATEST(l.frontier, p.first_seq - 1))) AS events_behind
FROM {streams} s
JOIN {groups} g ON g.stream_id = s.id
JOIN {ledgers} l ON l.group_id = g.id
JOIN {partitions} p ON p.stream_id = s.id AND p.part = l.part;

CREATE OR REPLACE SQL SECURITY INVOKER VIEW {dead_letters} AS
SELECT CONVERT(s.name USING utf8mb4) AS stream, CONVERT(g.name USING utf8mb4) AS consumer_group, d.part, d.seq,
       CONVERT(COALESCE(e.id, k.id) USING utf8mb4) AS id, d.attempts, CONVERT(d.reason USING utf8mb4) AS reason,
       TIMESTAMPADD(MICROSECOND, d.failed_at, TIMESTAMP '1970-01-01 00:00:00') AS failed_at,
       CONVERT(COALESCE(e.payload, k.payload) USING utf8mb4) AS payload
FROM {streams} s
JOIN {groups} g ON g.stream_id = s.id
JOIN {rejected} d ON d.group_id = g.id
LEFT JOIN {events} e ON e.stream_id = s.id AND e.part = d.part AND e.seq = d.seq
LEFT JOIN {kept} k ON k.stream_id = s.id AND k.part = d.part AND k.seq = d.seq;

INSERT IGNORE INTO {migrations} (version) VALUES (1);
