SELECT l.cursor, l.ledger FROM {ledgers} l -- from the end of the index; see fetch_due_few
WHERE l.group_id = $1::bigint AND l.partition BETWEEN $2::integer AND $2::integer ORDER BY l.partition DESC LIMIT 1
