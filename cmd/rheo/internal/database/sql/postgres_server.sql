-- The version, and whether the server can only read. postgres.go makes a finding of each for rheo doctor.
SELECT split_part(current_setting('server_version'), ' ', 1), current_setting('transaction_read_only')::boolean
