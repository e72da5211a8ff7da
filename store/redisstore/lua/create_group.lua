-- Creates a group in one partition: a Redis consumer group for its leases, and a hash for its progress and settings.
-- KEYS: metadata, log, the group's hash
-- ARGV: group, the sequence to start after, max attempts, ordering, test clock (unused), group ID, filter digest,
--       creation time, limits
-- Returns 1, or 0 if the group already exists.
--
-- The script is idempotent, because a process may retry the call. Only the hash determines whether the group exists, so
-- a Redis consumer group without a hash is a leftover and gets replaced.
--
-- group_state.lua lists the hash's fields. If you add one, check seek_group.lua, which can also create a group.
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
if failure and string.find(failure, '^BUSYGROUP') then -- left over from an earlier group
  call('XGROUP', 'DESTROY', log, group)
  call('XGROUP', 'CREATE', log, group, position)
elseif failure then
  return reply
end
set_position(log, group, position) -- CREATE leaves ENTRIESREAD unset, which Redis needs to report lag

call('HSET', state, 'position', position, 'cursor', position, 'floor', position,
  'waits', NEVER, 'lapses', NEVER, 'suspects', NEVER, -- nothing is pending, so there is nothing to scan for
  'sweep', AT_ONCE, 'attempts', attempts, 'ordered', order, 'id', id, 'filter', filter_digest, 'seen', created_at, 'limits', limits)
return 1
