SHOW VARIABLES WHERE variable_name IN ('version', 'read_only', 'innodb_read_only', 'innodb_flush_log_at_trx_commit', 'innodb_doublewrite',
    'log_bin', 'sync_binlog', 'wsrep_on')
