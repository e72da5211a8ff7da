-- Gives the rest of the transaction the settings of repair_events, because the functions that end_delay.sql calls keep
-- their plans for the session.
-- Callers: queueRepair in rows_repair.go.

SELECT {set_local}('enable_seqscan', 'off'), {set_local}('enable_bitmapscan', 'off'), {set_local}('enable_sort', 'off'),
       {set_local}('jit', 'off'), {set_local}('plan_cache_mode', 'force_generic_plan')
