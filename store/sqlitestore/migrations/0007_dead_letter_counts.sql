-- A group keeps the number of its dead letters, so that nobody has to count them. Triggers change it, also for earlier releases.

ALTER TABLE {groups} ADD COLUMN letters INTEGER NOT NULL DEFAULT 0;

UPDATE {groups} SET letters = (SELECT count(*) FROM {dead_letters} d WHERE d.group_id = {groups}.id);

-- If INSERT OR REPLACE removes a row, it runs the trigger for deletions only with recursive_triggers. So this trigger removes the row first.
CREATE TRIGGER {count_added_letter} BEFORE INSERT ON {dead_letters}
BEGIN DELETE FROM {dead_letters} WHERE group_id = NEW.group_id AND place = NEW.place; UPDATE {groups} SET letters = letters + 1 WHERE id = NEW.group_id; END;

CREATE TRIGGER {count_removed_letter} AFTER DELETE ON {dead_letters}
BEGIN UPDATE {groups} SET letters = letters - 1 WHERE id = OLD.group_id; END;

INSERT INTO {schema} (version) VALUES (7), (-7);
