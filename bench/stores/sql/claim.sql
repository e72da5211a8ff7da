SELECT id, customer, payload FROM outbox ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED
