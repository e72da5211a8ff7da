-- Finds all groups of a partition, for scripts that change the log.

local GROUP_KEYS = 9 -- group, reasons, dead letters, untouched batches, strikes, keys, parked, lanes, turns

-- read_groups returns the groups whose names and keys the script has got, and the names of other Redis consumer groups of the log. If there
-- are others, the script must return them and change nothing, so that Rheo can run it again with their keys.
local function read_groups(log, first_key, first_name)
  local groups, by_name, others = {}, {}, {}
  for i = first_name, #ARGV do
    local state, reasons, dead, batches, strikes = unpack(KEYS, first_key, first_key + GROUP_KEYS - 1)
    local group = {name = ARGV[i], state = state, reasons = reasons, dead = dead, batches = batches, strikes = strikes}
    group.lane_keys = {unpack(KEYS, first_key + 6, first_key + 8)}
    groups[#groups + 1], by_name[ARGV[i]] = group, group
    first_key = first_key + GROUP_KEYS
  end
  for _, info in ipairs(call('EXISTS', log) == 1 and call('XINFO', 'GROUPS', log) or {}) do
    if by_name[info[2]] then
      by_name[info[2]].is_created = true
    else
      others[#others + 1] = info[2]
    end
  end
  return groups, others
end
