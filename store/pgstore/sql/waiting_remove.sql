DELETE FROM {waiting} WHERE ctid = ANY (ARRAY(
    SELECT w.ctid FROM {waiting} w WHERE w.set_id = $1::bigint ORDER BY w.last LIMIT $2::bigint))
