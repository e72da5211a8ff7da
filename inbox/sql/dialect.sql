-- Only SQLite considers '1' different from 1, and only MySQL executes a comment that starts with an exclamation mark.
-- The second column is 1, except in an open transaction on MariaDB.
SELECT CASE WHEN '1' = 1 THEN 1 /*! + 1 */ ELSE 0 END, 1 /*M! - @@in_transaction */
