-- The indexes of the tables whose names start with the given prefix.
SELECT table_name, COALESCE(GROUP_CONCAT(column_name ORDER BY seq_in_index SEPARATOR ', '), ''), MAX(non_unique) = 0
FROM information_schema.statistics
WHERE table_schema = DATABASE() AND LOCATE(?, table_name) = 1
GROUP BY table_name, index_name
