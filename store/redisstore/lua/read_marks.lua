-- Returns the time marks of some blocks (ranges of sequences) of a partition. A time mark is the oldest and the newest timestamp in a block. With it, a
-- search by time skips blocks outside its range (search.go). This script only reads; measure_mark.lua computes a mark, and save_marks.lua stores it.
-- KEYS: metadata, log, time marks
-- ARGV: the first and the last sequence of each block
-- Returns a text for each block: its mark. Without a mark, it is an upper bound for the block's timestamps (find_latest), or '' if none is known.
--
-- The marks are a sorted set. A member is "first last oldest newest", and its score is the last sequence. The format is
-- stored, and decodeMark in search.go reads it.
-- Includes: entries.lua

local meta, log, marks = KEYS[1], KEYS[2], KEYS[3]

local function find_mark(first, last)
  for _, member in ipairs(call('ZRANGEBYSCORE', marks, last, last)) do
    if string.sub(member, 1, #first + 1) == first .. ' ' then -- the score is only the last sequence, so the first must match, too
      return member
    end
  end
end

-- find_latest needs one entry, because each entry has the highest timestamp of the log up to itself. Past the end of the log, the metadata has it.
local function find_latest(last)
  local entry = call('XRANGE', log, last, '+', 'COUNT', 1)[1]
  if not entry then
    return call('HGET', meta, 'latest')
  end
  local _, latest = timestamps_of(entry)
  return latest
end

local found = {}
for i = 1, #ARGV, 2 do
  local first, last = ARGV[i], ARGV[i + 1]
  found[#found + 1] = find_mark(first, last) or find_latest(last) or ''
end
return found
