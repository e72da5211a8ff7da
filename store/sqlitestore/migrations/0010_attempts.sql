-- A job's policy used to raise its group's limit, and the stream recorded both values. A group that still has the raised
-- limit gets its own back. Equal values stand for an interrupted change, after which the group may have any raised limit.

UPDATE {groups} SET config = json_set(config, '$.max_attempts', raised.former)
  FROM (SELECT s.id AS stream, json_extract(queue.value, '$.group') AS group_name,
               json_extract(queue.value, '$.raised_from') AS former, json_extract(queue.value, '$.raised_to') AS latest
          FROM {streams} s, json_each(s.config, '$.job_tables') queue) AS raised
 WHERE stream_id = raised.stream AND name = raised.group_name AND raised.former IS NOT NULL
   AND raised.latest IN (json_extract(config, '$.max_attempts'), raised.former)
   AND json_extract(config, '$.strict_order') IS NOT 1;

INSERT INTO {schema} (version) VALUES (10);
