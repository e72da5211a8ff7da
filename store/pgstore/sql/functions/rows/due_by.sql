-- due_by returns the latest due time of the events that a fetch may lease; see suspect_delay.
CREATE OR REPLACE FUNCTION {due_by}(request {fetch_request}) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
    SELECT request.now + CASE WHEN request.for_suspect THEN {suspect_delay}() ELSE 0 END
$$;
