-- Checks that the server responds and that the user may run scripts, as every write requires. A plain PING wouldn't
-- test that permission.
-- KEYS: none
-- ARGV: none
-- Returns the server time in ms.
return server_time()
