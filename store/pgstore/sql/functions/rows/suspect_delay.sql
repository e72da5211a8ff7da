-- suspect_delay is how many microseconds ordinary fetches leave a suspected poison message alone after reporting it;
-- see store.FetchReport. choose_open makes the event due that much later. A fetch that asks for a suspect looks the
-- same distance ahead, and so finds the event immediately.
CREATE OR REPLACE FUNCTION {suspect_delay}() RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
    SELECT 30000000::bigint
$$;
