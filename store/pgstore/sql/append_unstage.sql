DELETE FROM {pending} w WHERE w.stream_id = $1::bigint AND w.serial = ANY ($2::bigint[])
