-- Reads the "time marks" of blocks of a partition. A block is a range of sequences, and its mark is its oldest and
-- newest timestamp, which lets a search by time skip the block (search.go). measure_mark.lua computes marks, and
-- save_marks.lua stores them.
-- KEYS: metadata, log, time marks
-- ARGV: the first and last sequence of each block
-- Returns a string per block: its mark if it has one, otherwise an upper bound for its timestamps, or '' if no bound is
-- known.
--
-- The marks are a sorted set of "first last oldest newest", scored by the last sequence. The format is stored, and
-- decodeMark in search.go parses it.
-- Includes: entries.lua

local meta, log, marks = KEYS[1], KEYS[2], KEYS[3]

local function find_mark(first, last)
  for _, member in ipairs(call('ZRANGEBYSCORE', marks, last, last)) do
    if string.sub(member, 1, #first + 1) == first .. ' ' then -- blocks of different sizes can end at the same sequence
      return member
    end
  end
end

-- find_latest returns an upper bound for the timestamps up to a sequence. One entry is enough, because each records the
-- latest timestamp so far. Past the end of the log, the bound comes from the metadata.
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
