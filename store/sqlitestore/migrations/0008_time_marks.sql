-- Time marks: the earliest and the latest timestamp of blocks of events, from the place first to the place last. With them, a query finds
-- where in the log a time begins. The table begins empty, and Rheo fills it as it goes. You may empty it at any time.

CREATE TABLE {time_marks} (
  last   INTEGER NOT NULL,
  first  INTEGER NOT NULL,
  oldest INTEGER NOT NULL,
  newest INTEGER NOT NULL,
  PRIMARY KEY (last, first)
) WITHOUT ROWID;

CREATE TRIGGER {time_marks_delete} AFTER DELETE ON {partitions}
BEGIN DELETE FROM {time_marks} WHERE last >= old.log << 40 AND last < (old.log + 1) << 40; END;

INSERT INTO {schema} (version) VALUES (8), (-8);
