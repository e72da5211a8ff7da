-- Creates a group in one partition: a Redis consumer group on the log, which will have the leases, and a hash with the group's progress and settings.
-- KEYS: metadata, log, the group's hash
-- ARGV: group, position (the sequence after which it starts), maximum of attempts, order, time in tests (unused), ID of the group, digest of the filter,
--       time of its creation, limits
-- Returns 1, or 0 if the group exists.
--
-- The script is idempotent, because a process may repeat the call. The hash decides whether the group exists. A Redis consumer group without a hash is
-- a leftover, and is replaced. If the log was trimmed past the position, start_of moves the position to just before its first event.
--
-- group_state.lua lists all fields of the hash. If you add one, check seek_group.lua, which can create a group, too.
-- Includes: group_start.lua, pending.lua

local meta, log, state = unpack(KEYS)
local group, wanted, attempts, order, _, id, filter_digest, created_at, limits = unpack(ARGV)
local position = start_of(meta, wanted)
if not position then
  return missing_key('LOSTMETA', meta)
end
if call('HEXISTS', state, 'position') == 1 then
  return 0
end

local reply = redis.pcall('XGROUP', 'CREATE', log, group, position, 'MKSTREAM')
local failure = type(reply) == 'table' and reply.err
if failure and string.find(failure, '^BUSYGROUP') then -- a leftover
  call('XGROUP', 'DESTROY', log, group)
  call('XGROUP', 'CREATE', log, group, position)
elseif failure then
  return reply
end
set_position(log, group, position) -- CREATE has not set the counter from which Redis computes the lag

-- Cursor (the highest sequence that the group has had) and floor (its last known committed offset) start at the position. Sweep is when to look for
-- Redis consumers that are gone, and seen is when consumers of the group last ran.
call('HSET', state, 'position', position, 'cursor', position, 'floor', position,
  'waits', NEVER, 'lapses', NEVER, 'suspects', NEVER, -- nothing is pending, so no retry, expired lease or report of poison messages is due
  'sweep', AT_ONCE, 'attempts', attempts, 'ordered', order, 'id', id, 'filter', filter_digest, 'seen', created_at, 'limits', limits)
return 1
