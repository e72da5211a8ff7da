-- Performs one step of deleting a stream or group (deletion.go), by unlinking its Redis keys.
-- KEYS: the marker that records this step as done, log, the keys to remove
-- ARGV: the Redis consumer group to destroy, or ''
-- Returns 1, or 0 if the step was already done, or AGAIN if the pending list is still too long to destroy
-- (destroy.lua).
--
-- Several processes can work on the same deletion. As soon as one finishes, a new stream may be created with the same
-- name, and a slower process would then delete the new stream's keys. To prevent that, each step leaves a marker for an
-- hour, and isn't repeated while the marker exists.
-- Includes: pending_rows.lua, destroy.lua

local MARK_TIME = 3600 * 1000 -- ms
local mark, log, group = KEYS[1], KEYS[2], ARGV[1]
if call('EXISTS', mark) == 1 then
  return 0
end
for_each_page({unpack(KEYS, 3)}, function(page) -- first, so that no fetch can add to the pending list
  call('UNLINK', unpack(page))
end)
if group ~= '' and call('EXISTS', log) == 1 then
  if find_long_end(log, group) then
    remove_pending(log, group, sequences_of(call('XPENDING', log, group, '-', '+', PAGE)))
    return AGAIN
  end
  call('XGROUP', 'DESTROY', log, group)
end
call('HSET', mark, 'done', 1) -- last, because an out-of-memory server refuses HSET as a script's first write
call('PEXPIRE', mark, MARK_TIME)
return 1
