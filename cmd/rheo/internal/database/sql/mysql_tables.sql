-- The tables and views whose names start with the given prefix. A view's engine is empty.
SELECT table_name, COALESCE(engine, '') FROM information_schema.tables WHERE table_schema = DATABASE() AND LOCATE(?, table_name) = 1
