-- Only SQLite holds that '1' is not 1, and only MySQL runs what a comment with ! has.
SELECT CASE WHEN '1' = 1 THEN 1 /*! + 1 */ ELSE 0 END
