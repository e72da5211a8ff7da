-- queued_from_log builds rows for the queued table, for events that haven't been attempted yet. It reads their keys
-- from the log or the retained copies, and leaves out erased events. An event that no longer exists still gets a row,
-- which the fetch that reaches it will drop.
-- Locks: none.
CREATE OR REPLACE FUNCTION {queued_from_log}(of_stream bigint, progress {cursors}, sequences bigint[]) RETURNS {queued}[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(
        SELECT {queued_row}(progress, wanted.sequence, {lane_of}(progress.group_id, progress.partition, coalesce(in_log.key, in_kept.key)))
        FROM unnest(sequences) AS wanted(sequence)
        LEFT JOIN LATERAL (
            SELECT log.key, log.payload IS NULL AS is_erased FROM {events} log
            WHERE log.stream_id = of_stream AND log.partition = progress.partition AND log.sequence BETWEEN wanted.sequence AND wanted.sequence
            ORDER BY log.sequence LIMIT 1
        ) in_log ON true
        LEFT JOIN LATERAL (
            SELECT kept.key FROM {kept} kept
            WHERE in_log.key IS NULL AND kept.stream_id = of_stream AND kept.partition = progress.partition AND kept.sequence = wanted.sequence LIMIT 1
        ) in_kept ON true
        WHERE in_log.is_erased IS NOT TRUE);
END $$;
