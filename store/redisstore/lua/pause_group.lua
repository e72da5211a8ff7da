-- Pauses a group in one partition, or ends its pause.
-- KEYS: group
-- ARGV: reason, or '' to end the pause; end of the pause in µs
if call('HEXISTS', KEYS[1], 'position') == 0 then
  return missing_key('LOSTGROUP', KEYS[1])
end
call('HDEL', KEYS[1], 'paused', 'paused_until')
if ARGV[1] ~= '' then
  call('HSET', KEYS[1], 'paused', ARGV[1], 'paused_until', ARGV[2])
end
return 1
