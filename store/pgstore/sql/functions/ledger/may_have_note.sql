-- may_have_note reports whether an event has an acknowledgement note, so that callers can treat the event before an
-- acknowledged one as finished. At SERIALIZABLE it returns true without checking, because handlers that read the table
-- that they all write to would make each other fail.
CREATE OR REPLACE FUNCTION {may_have_note}(of_group bigint, in_partition integer, with_sequence bigint, with_claim bigint)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    IF current_setting('transaction_isolation') = 'serializable' THEN
        RETURN true;
    END IF;
    RETURN EXISTS (
        SELECT FROM {acked} a WHERE a.group_id = of_group AND a.partition = in_partition AND a.sequence = with_sequence AND a.claim = with_claim);
END $$;

CALL {set_search_path}($n${may_have_note}$n$);
