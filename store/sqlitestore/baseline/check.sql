-- Stop if an existing store is older or incomplete. A script cannot raise an error conditionally, so a failed check
-- tries to use its message as a JSON path.
SELECT json_extract('0', CASE
    WHEN installed < @LATEST THEN 'the schema is older; use rheo migrate --print --after VERSION'
    WHEN installed > @LATEST OR (installed = @LATEST AND present = @TABLE_COUNT) OR (installed IS NULL AND present = 0) THEN '$'
    ELSE 'some tables are missing, or their version is unknown: restore a backup, or remove the other Rheo tables to start over (see rheo doctor)'
  END)
  FROM (SELECT max(version) AS installed FROM {schema} WHERE version > 0) AS versions,
       (SELECT count(*) AS present FROM sqlite_master WHERE type = 'table' AND name IN (
    @TABLE_NAMES)) AS counts;
