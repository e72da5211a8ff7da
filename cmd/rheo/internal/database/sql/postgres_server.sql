SELECT split_part(current_setting('server_version'), ' ', 1), current_setting('transaction_read_only')::boolean
