-- queued_row builds a row for the table queued, so that callers can name its columns. The defaults describe an event
-- before its first attempt, which is due at once. The ROW must follow the columns of the table.
CREATE OR REPLACE FUNCTION {queued_row}(
    progress {cursors}, sequence bigint, lane bigint, due bigint DEFAULT 0, attempts integer DEFAULT 0, strikes integer DEFAULT 0,
    is_held boolean DEFAULT false, is_woken boolean DEFAULT false, is_given_up boolean DEFAULT false, reason text DEFAULT '')
RETURNS {queued} LANGUAGE sql IMMUTABLE AS $$
    SELECT ROW(progress.group_id, sequence, lane, due, progress.partition, attempts, strikes, is_held, is_woken, is_given_up, reason)::{queued}
$$;
