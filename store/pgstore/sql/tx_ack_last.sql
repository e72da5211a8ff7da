-- The commit comes next, so this statement takes the lock of check_acked, and the note says -1 to skip that trigger. If the process stops before
-- the commit, the server ends the transaction. If the note is there already, the transaction must end anyway, and ON CONFLICT would cost time.
INSERT INTO {acked} (group_id, partition, sequence, claim, taken)
SELECT $1::bigint, $2::integer, $3::bigint, $4::bigint, -1 WHERE current_setting('transaction_isolation') = 'read committed'
RETURNING pg_advisory_xact_lock_shared(tableoid::integer, group_id::integer)::text, set_config('idle_in_transaction_session_timeout', '3s', true),
          set_config('enable_seqscan', 'off', true), set_config('plan_cache_mode', 'force_generic_plan', true)
