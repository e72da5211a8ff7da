-- spares_half reports whether a fetch first offers half of its capacity to events that have neither failed nor a due
-- time. Failing events come again and again, so many of them would otherwise starve the others; rheo.Store.Fetch
-- promises that they do not. A fetch that asks for the old events first, or for a suspected poison message, spares
-- nothing.
CREATE OR REPLACE FUNCTION {spares_half}(progress {cursors}, request {fetch_request}) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
    SELECT (progress.failed_count + progress.put_off_count > {few_events}() AND progress.first_delayed_turn <= request.now
            AND NOT request.is_open_first AND NOT request.for_suspect) IS TRUE
$$;
