-- Finds all the groups of a partition for trim.lua and erase.lua, which must consider every group before they remove
-- events from the log.
--
-- A script must receive all its Redis keys from the caller, but the caller may not know about a group that was just
-- created. read_groups therefore compares the caller's list with the log's Redis consumer groups. If any are missing
-- from the list, the script must change nothing and return their names, so that trim.go can retry with their keys.
-- Includes: group_keys.lua

-- read_groups returns the groups whose keys start at KEYS[first_key] and whose names start at ARGV[first_name],
-- followed by the names that the caller left out. A group's has_pending_list is false if its Redis consumer group is
-- missing.
local function read_groups(log, first_key, first_name)
  local groups, by_name = {}, {}
  for i = first_name, #ARGV do
    local group = new_group(ARGV[i], log, first_key + #groups * GROUP_KEYS)
    group.has_pending_list = false
    groups[#groups + 1] = group
    by_name[group.name] = group
  end
  local left_out = {}
  if call('EXISTS', log) == 1 then
    for _, info in ipairs(call('XINFO', 'GROUPS', log)) do
      local name = info[2] -- the reply starts with the pair "name", <name>
      if by_name[name] then
        by_name[name].has_pending_list = true
      else
        left_out[#left_out + 1] = name
      end
    end
  end
  return groups, left_out
end
