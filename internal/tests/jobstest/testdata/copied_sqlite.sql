PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE IF NOT EXISTS "rheo_schema" (
  version    INTEGER PRIMARY KEY,
  applied_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP
);
INSERT INTO rheo_schema VALUES(-9,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(-8,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(-7,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(-6,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(-5,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(1,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(2,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(3,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(4,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(5,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(6,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(7,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(8,'2027-01-09 20:43:35');
INSERT INTO rheo_schema VALUES(9,'2027-01-09 20:43:35');
CREATE TABLE IF NOT EXISTS "rheo_streams" (
  id         INTEGER PRIMARY KEY,
  name       TEXT NOT NULL UNIQUE,
  partitions INTEGER NOT NULL,
  first_log  INTEGER NOT NULL UNIQUE,
  signals    INTEGER NOT NULL DEFAULT 0, -- increases when deliveries become available again
  created_at INTEGER NOT NULL,
  config     TEXT NOT NULL DEFAULT '{}'
);
INSERT INTO rheo_streams VALUES(1,'old',1,1,3,1799527415646702,'{"partitions":1}');
INSERT INTO rheo_streams VALUES(2,'old2',1,2,1,1799527415739157,'{"partitions":1}');
CREATE TABLE IF NOT EXISTS "rheo_partitions" (
  log       INTEGER PRIMARY KEY,
  stream_id INTEGER NOT NULL,
  partition INTEGER NOT NULL,
  high      INTEGER NOT NULL DEFAULT 0,
  low       INTEGER NOT NULL DEFAULT 1,
  UNIQUE (stream_id, partition)
);
INSERT INTO rheo_partitions VALUES(1,1,0,8,1);
INSERT INTO rheo_partitions VALUES(2,2,0,2,1);
CREATE TABLE IF NOT EXISTS "rheo_events" (
  place      INTEGER PRIMARY KEY, -- log << 40 | sequence, which keeps a partition's events together and in order
  stream_id  INTEGER NOT NULL,
  log        INTEGER NOT NULL,
  id         TEXT NOT NULL,
  timestamp  INTEGER NOT NULL,
  key        TEXT NOT NULL,
  type       TEXT NOT NULL,
  metadata   TEXT,
  payload    TEXT NOT NULL, -- empty if the event was erased
  is_indexed INTEGER NOT NULL DEFAULT 0
);
INSERT INTO rheo_events VALUES(1099511627777,1,1,'old/GYWGLMC6NRQJDT2ZAFMKFOZZQJ',1799527415653187,'succeeded','export',NULL,'"succeeded"',0);
INSERT INTO rheo_events VALUES(1099511627778,1,1,'old/PELAXUAYWP65P3KUCTRQQZNXTY',1799527415672318,'failed','export',NULL,'"failed"',0);
INSERT INTO rheo_events VALUES(1099511627779,1,1,'old/5GFJ6SXXTWV4PQAUDDGZ6DUFNG',1799527415684492,'retrying','export',NULL,'"retrying"',0);
INSERT INTO rheo_events VALUES(1099511627780,1,1,'old/K3L3DCJI2CRETOAJKPJSSMSCO5',1799527415696914,'crashed','export',NULL,'"crashed"',0);
INSERT INTO rheo_events VALUES(1099511627781,1,1,'01a2fc31-3fa5-7c7e-a2d1-41eabf60af8b',1799527415717780,'appended','export',NULL,'""',0);
INSERT INTO rheo_events VALUES(1099511627782,1,1,'old/4XPBSLPCKCKOEPPBFBZVLGUKBL',1799527415732825,'queued','export',NULL,'"queued"',0);
INSERT INTO rheo_events VALUES(1099511627783,1,1,'old/CCTUZ6KP7NWW4JM2BX4RDBKSNK',1799527415733762,'','export',NULL,'""',0);
INSERT INTO rheo_events VALUES(1099511627784,1,1,'old/SOSTIIGEKKVK64CXYFGGWT2SON',1799527415734219,'cancelled','export',NULL,'"cancelled"',0);
INSERT INTO rheo_events VALUES(2199023255553,2,2,'01a2fc31-3fc0-7bf5-981b-48bee86dbe72',1799527415744747,'appended2','export',NULL,'""',0);
INSERT INTO rheo_events VALUES(2199023255554,2,2,'old2/D7YWT2PQOZEVPZPKSRJETVPWMQ',1799527415757411,'cancelled2','export',NULL,'""',0);
CREATE TABLE IF NOT EXISTS "rheo_scheduled" (
  stream_id INTEGER NOT NULL,
  key       TEXT NOT NULL,
  name      TEXT NOT NULL,
  due       INTEGER NOT NULL,
  version   TEXT NOT NULL,
  partition INTEGER NOT NULL,
  id        TEXT NOT NULL,
  timestamp INTEGER NOT NULL, -- the year 1 if the event has none
  type      TEXT NOT NULL,
  metadata  TEXT,
  payload   TEXT NOT NULL
);
INSERT INTO rheo_scheduled VALUES(1,'delayed','old/U5FASXVXXJP3ZWK3VIOLLOYGXN',1799531015734488,'01a2fc31-3fb6-7a79-ac1e-e3afda651033',0,'old/U5FASXVXXJP3ZWK3VIOLLOYGXN',-62135596800000000,'export',NULL,'"delayed"');
CREATE TABLE IF NOT EXISTS "rheo_time_marks" (
  last   INTEGER NOT NULL,
  first  INTEGER NOT NULL,
  oldest INTEGER NOT NULL,
  newest INTEGER NOT NULL,
  PRIMARY KEY (last, first)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS "rheo_groups" (
  id           INTEGER PRIMARY KEY,
  stream_id    INTEGER NOT NULL,
  name         TEXT NOT NULL,
  max_attempts INTEGER NOT NULL,
  ordering     TEXT NOT NULL,
  created_at   INTEGER NOT NULL,
  config       TEXT NOT NULL DEFAULT '{}',
  seen_at      INTEGER NOT NULL DEFAULT 0, -- when a consumer was last active
  letters      INTEGER NOT NULL DEFAULT 0, -- the number of dead letters
  UNIQUE (stream_id, name)
);
INSERT INTO rheo_groups VALUES(1084931840,1,'workers',0,'',1799527415652324,'{"start":"","ordering":"key","max_attempts":25,"min_retry_delay":1000000,"max_retry_delay":3600000000000,"history":{"complete":true,"filters":[{"number":0,"filter":"{}"}]},"default_ordering":true}',1799527415655690,1);
INSERT INTO rheo_groups VALUES(1532661969,2,'workers',0,'',1799527415744225,'{"start":"","ordering":"key","max_attempts":25,"min_retry_delay":1000000,"max_retry_delay":3600000000000,"history":{"complete":true,"filters":[{"number":0,"filter":"{}"}]},"default_ordering":true}',1799527415747657,0);
CREATE TABLE IF NOT EXISTS "rheo_ledgers" (
  group_id  INTEGER NOT NULL,
  partition INTEGER NOT NULL,
  log       INTEGER NOT NULL,
  start     INTEGER NOT NULL, -- the cursor that the group was created with
  revision  INTEGER NOT NULL, -- random, another one with each change
  cursor    INTEGER NOT NULL, -- of the state, for SQL to see
  due       INTEGER NOT NULL, -- when something in the state is due next
  state     BLOB NOT NULL,
  PRIMARY KEY (group_id, partition)
) WITHOUT ROWID;
INSERT INTO rheo_ledgers VALUES(1084931840,0,1,0,1878234296861538012,5,1799531015687068,X'0105032a010112746865207365727665722069732062757379b8ae9eefbeaab2062801b6ea022801809601779ca1b8');
INSERT INTO rheo_ledgers VALUES(1532661969,0,2,0,5129161175274191902,1,1799531015750154,X'0101012801127468652073657276657220697320627573799488a6efbeaab206498d2e00');
CREATE TABLE IF NOT EXISTS "rheo_waiting" (
  set_id    INTEGER NOT NULL,
  group_id  INTEGER NOT NULL,
  partition INTEGER NOT NULL,
  first     INTEGER NOT NULL,
  last      INTEGER NOT NULL,
  lane      INTEGER NOT NULL,
  rank      INTEGER NOT NULL,
  turn      INTEGER NOT NULL,
  due       INTEGER NOT NULL,
  attempt   INTEGER NOT NULL,
  reason    TEXT NOT NULL
);
CREATE TABLE IF NOT EXISTS "rheo_dead_letters" (
  group_id         INTEGER NOT NULL,
  place            INTEGER NOT NULL,
  attempts         INTEGER NOT NULL,
  reason           TEXT NOT NULL,
  dead_lettered_at INTEGER NOT NULL,
  PRIMARY KEY (group_id, place)
) WITHOUT ROWID;
INSERT INTO rheo_dead_letters VALUES(1084931840,1099511627778,1,'the server is busy',1799527415677061);
CREATE TABLE IF NOT EXISTS "rheo_limits" (
  group_id INTEGER NOT NULL,
  id       INTEGER NOT NULL,
  version  INTEGER NOT NULL,
  expires  INTEGER NOT NULL,
  value    TEXT NOT NULL,
  PRIMARY KEY (group_id, id)
) WITHOUT ROWID;
INSERT INTO rheo_limits VALUES(0,2896584401625404975,1799527415756826,1799527595756826,'{"id":"2896584401625404975","name":"shop-1","version":"(devel)","groups":[{"stopped":true,"digests":"EsbJHP72Huhw9n39"}],"uptime":113}');
CREATE TABLE jobs (
		id               text PRIMARY KEY,
		type             text NOT NULL,
		key              text NOT NULL,
		args             text NOT NULL,
		status           text NOT NULL DEFAULT 'queued',
		attempt          integer NOT NULL DEFAULT 0,
		error            text NOT NULL DEFAULT '',
		result           text NOT NULL DEFAULT '',
		cancel_requested boolean NOT NULL DEFAULT false,
		version          integer NOT NULL DEFAULT 0,
		run_at           timestamp NOT NULL,
		updated_at       timestamp NOT NULL
	);
INSERT INTO jobs VALUES('old/GYWGLMC6NRQJDT2ZAFMKFOZZQJ','export','succeeded','"succeeded"','succeeded',1,'','old result',0,2,'2027-01-09 20:43:35.652896268 +0000 UTC','2027-01-09 20:43:35.667170138 +0000 UTC');
INSERT INTO jobs VALUES('old/PELAXUAYWP65P3KUCTRQQZNXTY','export','failed','"failed"','failed',1,'the server is busy','',0,2,'2027-01-09 20:43:35.66791901 +0000 UTC','2027-01-09 20:43:35.676569169 +0000 UTC');
INSERT INTO jobs VALUES('old/5GFJ6SXXTWV4PQAUDDGZ6DUFNG','export','retrying','"retrying"','retrying',1,'the server is busy','',0,2,'2027-01-09 20:43:35.684207072 +0000 UTC','2027-01-09 20:43:35.686596016 +0000 UTC');
INSERT INTO jobs VALUES('old/K3L3DCJI2CRETOAJKPJSSMSCO5','export','crashed','"crashed"','running',1,'the server is busy','',0,2,'2027-01-09 20:43:35.696524679 +0000 UTC','2027-01-09 20:43:35.709913822 +0000 UTC');
INSERT INTO jobs VALUES('old/01a2fc31-3fa5-7c7e-a2d1-41eabf60af8b','export','appended','""','retrying',1,'the server is busy','',0,2,'2027-01-09 20:43:35.719068025 +0000 UTC','2027-01-09 20:43:35.719552923 +0000 UTC');
INSERT INTO jobs VALUES('old/4XPBSLPCKCKOEPPBFBZVLGUKBL','export','queued','"queued"','queued',0,'','',0,0,'2027-01-09 20:43:35.732539282 +0000 UTC','2027-01-09 20:43:35.732541486 +0000 UTC');
INSERT INTO jobs VALUES('old/CCTUZ6KP7NWW4JM2BX4RDBKSNK','export','','""','queued',0,'','',0,0,'2027-01-09 20:43:35.733553492 +0000 UTC','2027-01-09 20:43:35.733554213 +0000 UTC');
INSERT INTO jobs VALUES('old/SOSTIIGEKKVK64CXYFGGWT2SON','export','cancelled','"cancelled"','cancelled',0,'','',1,0,'2027-01-09 20:43:35.734072043 +0000 UTC','2027-01-09 20:43:35.738573472 +0000 UTC');
INSERT INTO jobs VALUES('old/U5FASXVXXJP3ZWK3VIOLLOYGXN','export','delayed','"delayed"','queued',0,'','',0,0,'2027-01-09 21:43:35.734487991 +0000 UTC','2027-01-09 20:43:35.734488873 +0000 UTC');
INSERT INTO jobs VALUES('old2/01a2fc31-3fc0-7bf5-981b-48bee86dbe72','export','appended2','""','retrying',1,'the server is busy','',0,2,'2027-01-09 20:43:35.749127336 +0000 UTC','2027-01-09 20:43:35.74979156 +0000 UTC');
INSERT INTO jobs VALUES('old2/D7YWT2PQOZEVPZPKSRJETVPWMQ','export','cancelled2','""','cancelled',0,'','',1,0,'2027-01-09 20:43:35.757135542 +0000 UTC','2027-01-09 20:43:35.758040748 +0000 UTC');
CREATE UNIQUE INDEX "rheo_events_by_id" ON "rheo_events" (id, log);
CREATE INDEX "rheo_events_by_time" ON "rheo_events" (stream_id, timestamp);
CREATE INDEX "rheo_events_by_key" ON "rheo_events" (stream_id, key) WHERE is_indexed = 1;
CREATE UNIQUE INDEX "rheo_scheduled_by_name" ON "rheo_scheduled" (stream_id, key, name);
CREATE INDEX "rheo_scheduled_by_time" ON "rheo_scheduled" (stream_id, due, version);
CREATE UNIQUE INDEX "rheo_waiting_by_sequence" ON "rheo_waiting" (set_id, last);
CREATE INDEX "rheo_waiting_by_lane" ON "rheo_waiting" (set_id, lane, rank, last);
CREATE INDEX "rheo_waiting_by_turn" ON "rheo_waiting" (set_id, turn, last) WHERE turn > 0;
CREATE INDEX "rheo_limits_by_expiry" ON "rheo_limits" (group_id, expires);
CREATE TRIGGER "rheo_count_added_letter" BEFORE INSERT ON "rheo_dead_letters"
BEGIN DELETE FROM "rheo_dead_letters" WHERE group_id = NEW.group_id AND place = NEW.place; UPDATE "rheo_groups" SET letters = letters + 1 WHERE id = NEW.group_id; END;
CREATE TRIGGER "rheo_count_removed_letter" AFTER DELETE ON "rheo_dead_letters"
BEGIN UPDATE "rheo_groups" SET letters = letters - 1 WHERE id = OLD.group_id; END;
CREATE TRIGGER "rheo_time_marks_delete" AFTER DELETE ON "rheo_partitions"
BEGIN DELETE FROM "rheo_time_marks" WHERE last >= old.log << 40 AND last < (old.log + 1) << 40; END;
CREATE VIEW "rheo_event_log" AS
  SELECT s.name AS stream, p.partition, e.place & 1099511627775 AS sequence,
         e.id, e.timestamp, e.key, e.type, e.metadata, nullif(e.payload, '') AS payload
    FROM "rheo_events" e
    JOIN "rheo_partitions" p ON p.log = e.log
    JOIN "rheo_streams" s ON s.id = e.stream_id;
CREATE VIEW "rheo_dead_letter_log" AS
  SELECT s.name AS stream, g.name AS consumer_group, p.partition, d.place & 1099511627775 AS sequence,
         e.id, d.attempts, d.reason, d.dead_lettered_at, e.payload
    FROM "rheo_dead_letters" d
    JOIN "rheo_groups" g ON g.id = d.group_id AND g.name >= ' '
    JOIN "rheo_partitions" p ON p.log = d.place >> 40
    JOIN "rheo_streams" s ON s.id = p.stream_id
    LEFT JOIN "rheo_events" e ON e.place = d.place;
CREATE UNIQUE INDEX jobs_unique ON jobs (key, type) WHERE jobs.key <> '' AND jobs.status IN ('queued', 'running', 'retrying');
CREATE INDEX jobs_status ON jobs (status, run_at);
COMMIT;
