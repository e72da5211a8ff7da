-- queued_row builds a row for the queued table from named arguments. The defaults describe an event that hasn't been
-- attempted and is due now. The ROW must follow the table's column order.
CREATE OR REPLACE FUNCTION {queued_row}(
    progress {cursors}, sequence bigint, lane bigint, due bigint DEFAULT 0, attempts integer DEFAULT 0, strikes integer DEFAULT 0,
    is_held boolean DEFAULT false, is_woken boolean DEFAULT false, is_given_up boolean DEFAULT false, reason text DEFAULT '')
RETURNS {queued} LANGUAGE sql IMMUTABLE AS $$
    SELECT ROW(progress.group_id, sequence, lane, due, progress.partition, attempts, strikes, is_held, is_woken, is_given_up, reason)::{queued}
$$;
