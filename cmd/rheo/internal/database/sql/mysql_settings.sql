/*M! SET STATEMENT sql_select_limit = 100 FOR */ SHOW VARIABLES WHERE variable_name IN ('version', 'read_only', 'innodb_read_only', 'innodb_flush_log_at_trx_commit', 'innodb_doublewrite',
    'log_bin', 'sync_binlog', 'wsrep_on', 'transaction_read_only', 'tx_read_only')
