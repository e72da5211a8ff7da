-- The group has no leases, so its notes finish nothing. To remove them must not change the counter taken again; see take_with_note.
WITH removed AS (
    DELETE FROM {acked} a WHERE a.group_id = $1::bigint AND {set_local}('rheo.knows_survivors', 'on') IS NOT NULL
)
SELECT {start_rows}($1::bigint)
