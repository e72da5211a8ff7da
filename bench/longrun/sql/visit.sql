-- The application's own query, which needs both the CPU and the WAL: it reads a customer's latest orders, and logs the visit.
INSERT INTO visits VALUES ($1, ARRAY(SELECT id FROM orders WHERE customer = $1 ORDER BY id DESC LIMIT 10))
