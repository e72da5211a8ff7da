-- describe_dead returns the events that a fetch has dead-lettered, in order, as JSON for store.FetchReport.Dead.
-- Consecutive events with the same attempts and reason form one range, such as {"partition": 0, "from": 5, "to": 7,
-- "attempts": 3, "reason": "given up by hand"}.
-- Locks: none.
CREATE OR REPLACE FUNCTION {describe_dead}(dead {queued}[]) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        SELECT json_agg(
            json_build_object('partition', alike.partition, 'from', lower(run), 'to', upper(run) - 1, 'attempts', alike.attempts, 'reason', alike.reason)
            ORDER BY alike.partition, run)
        FROM (
            SELECT event.partition, event.attempts, event.reason, range_agg(int8range(event.sequence, event.sequence, '[]')) AS runs
            FROM unnest(dead) event GROUP BY event.partition, event.attempts, event.reason
        ) alike, unnest(alike.runs) run)::text;
END $$;
