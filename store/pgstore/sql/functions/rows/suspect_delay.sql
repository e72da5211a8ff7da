-- suspect_delay is the time in microseconds for which ordinary fetches leave a suspected poison message alone, after one of them has reported it; see
-- store.FetchReport. choose_open adds it to the event's due time. A fetch that asks for a suspect looks as far ahead, and so finds the event at once.
CREATE OR REPLACE FUNCTION {suspect_delay}() RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
    SELECT 30000000::bigint
$$;
