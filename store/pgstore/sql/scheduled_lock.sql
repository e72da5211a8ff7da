-- One transaction at a time moves the events of a stream, so that they keep their order. It must have its ID before the events get their
-- serials; see raise_moved.
SELECT pg_advisory_xact_lock($2::text::regclass::integer, $1::bigint::integer), pg_current_xact_id() IS NULL
