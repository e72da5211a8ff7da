-- Checks for many groups at once whether they have finished all their events (due.go). Read-only.
-- KEYS: metadata, log and the group's hash, for each partition of each group
-- ARGV: test clock; then the group's name and ID, for each partition of each group
-- Returns 0 for each partition in which the group has finished every event, and 1 for the others.
--
-- A wrong 1 only costs a closer check, but a wrong 0 hides events. A missing Redis key therefore gives 1, as does a
-- group that was recreated with a different ID.
require_master(KEYS[1]) -- on a demoted master, every group would look quiet forever

local function is_quiet(meta, log, state, group, group_id)
  local position, id = unpack(call('HMGET', state, 'position', 'id')) -- older releases stored no ID
  local last = call('HGET', meta, 'high')
  if not position or not last or (id and id ~= group_id) then
    return false
  elseif tonumber(position) < tonumber(last) then
    return false
  end
  local unfinished = redis.pcall('XPENDING', log, group)[1] -- nil if the Redis consumer group is missing
  return unfinished == 0
end

local reply = {}
for i = 1, #KEYS / 3 do
  local meta, log, state = unpack(KEYS, 3 * i - 2, 3 * i)
  local group, group_id = ARGV[2 * i], ARGV[2 * i + 1]
  reply[i] = is_quiet(meta, log, state, group, group_id) and 0 or 1
end
return reply
