-- The pages read, the bytes of WAL, and the size of Rheo's or River's tables with their indexes.
SELECT blks_hit + blks_read, pg_current_wal_lsn() - '0/0',
       (SELECT sum(pg_total_relation_size(relid)) FROM pg_stat_user_tables WHERE relname ~ '^(rheo|river)_')
FROM pg_stat_database WHERE datname = current_database()
