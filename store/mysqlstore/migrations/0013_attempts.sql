-- A job's policy used to raise its group's limit, and the stream recorded both values. A group that still has the raised
-- limit gets its own back. Equal values stand for an interrupted change, after which the group may have any raised limit.
-- The text is edited because JSON_SET would round the numbers in a filter. The version check keeps a second run from
-- undoing a limit that was chosen after the first.
UPDATE {groups} g JOIN (
    SELECT s.id AS stream_id, listed.group_name, listed.raised_from, listed.raised_to
    FROM {streams} s, JSON_TABLE(IF(s.config = '', 'null', CONVERT(s.config USING utf8mb4)), '$.job_tables[*]' COLUMNS (
        group_name VARCHAR(255) CHARACTER SET utf8mb4 PATH '$.group', raised_from INT PATH '$.raised_from', raised_to INT PATH '$.raised_to')) listed
    WHERE listed.raised_from IS NOT NULL AND NOT EXISTS (SELECT 1 FROM {migrations} WHERE version = 13)
) raised ON raised.stream_id = g.stream_id AND CAST(raised.group_name AS BINARY) = g.name
SET g.config = CONVERT(
    REGEXP_REPLACE(CONVERT(g.config USING utf8mb4), '"max_attempts": ?-?[0-9]+', CONCAT('"max_attempts":', raised.raised_from)) USING utf8mb4)
WHERE raised.raised_to IN (JSON_EXTRACT(CONVERT(g.config USING utf8mb4), '$.max_attempts') + 0, raised.raised_from)
  AND CONVERT(g.config USING utf8mb4) NOT REGEXP '"strict_order": ?true';

INSERT IGNORE INTO {migrations} (version) VALUES (13);
