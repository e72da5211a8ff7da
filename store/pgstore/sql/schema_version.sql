-- The row -N says that migration N only added things.
SELECT coalesce(max(version), 0), coalesce(max(version) FILTER (WHERE -version NOT IN (SELECT version FROM {migrations})), 0),
       row_security_active($1::text)
FROM {migrations}
