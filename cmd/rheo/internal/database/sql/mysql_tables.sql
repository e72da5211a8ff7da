-- The tables and views whose names begin with the argument. A view has no engine.
SELECT table_name, COALESCE(engine, '') FROM information_schema.tables WHERE table_schema = DATABASE() AND LOCATE(?, table_name) = 1
