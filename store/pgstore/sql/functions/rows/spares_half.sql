-- spares_half reports whether a fetch first offers half its capacity to events that have neither failed nor been
-- delayed. Failing events are redelivered again and again, so a large number of them would otherwise starve the rest,
-- which rheo.Store.Fetch promises won't happen. It doesn't apply to a fetch that asks for open events first, or for a
-- suspected poison message.
CREATE OR REPLACE FUNCTION {spares_half}(progress {cursors}, request {fetch_request}) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT (progress.failed_count + progress.put_off_count > {few_events}() AND progress.first_delayed_turn <= request.now
            AND NOT request.is_open_first AND NOT request.for_suspect) IS TRUE
$$;
