-- Changes the configuration of a group in one partition.
-- KEYS: group
-- ARGV: maximum of attempts, order, digest of the filter
if call('HEXISTS', KEYS[1], 'position') == 0 then
  return missing_key('LOSTGROUP', KEYS[1])
end
call('HSET', KEYS[1], 'attempts', ARGV[1], 'ordered', ARGV[2], 'filter', ARGV[3])
return 1
