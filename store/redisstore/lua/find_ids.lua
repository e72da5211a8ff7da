-- Finds an event by its ID, so that append.lua can recognize a duplicate without an index entry for each ID. It only
-- reads. append.lua includes it.
--
-- UUIDv7s sort by time, so most IDs are higher than all before them. Each entry of the log (a Redis stream) also tells the highest UUIDv7 up to it.
-- That value never decreases, so a binary search finds each ID that was the highest when it was appended. For example, with the IDs 3, 8, 5, 9, the
-- highest are 3, 8, 8, 9. new_finder finds 3, 8 and 9, but not 5.
--
-- A batch (the events of one append) is late if it has several IDs that ascend but are below the highest. The sorted set "late" has one
-- member for each, and their ranges of IDs do not overlap. So find_in_late_batches finds the batch first, and then searches inside it. The format of
-- the members is stored, and must not change. append.lua keeps all other IDs in hashes: those of a batch that would overlap, for example, or non-UUIDs.
-- Includes: entries.lua

local UUID_BYTES = 36

-- entry_from returns the sequence and the ID of the first entry from a sequence on, and the highest UUIDv7 up to this entry.
local function entry_from(log, first)
  local entry = call('XRANGE', log, first, '+', 'COUNT', 1)[1]
  if entry then
    return sequence_of(entry[1]), ids_of(entry)
  end
end

-- search_highest returns the first entry from low on whose highest UUIDv7 is id or above, like entry_from. The last event of the
-- log must be such an entry.
local function search_highest(log, last, id, low)
  -- The entry is between low and up. Most IDs are near the end, so it first narrows that range from there, in steps that double.
  local up, step = last, 1
  while up - step >= low do
    local sequence, _, highest = entry_from(log, up - step)
    if sequence and highest < id then
      low = sequence + 1
      break
    end
    up, step = up - step, 2 * step
  end
  while low < up do
    local middle = floor((low + up) / 2)
    local sequence, _, highest = entry_from(log, middle)
    if sequence and highest < id then
      low = sequence + 1
    else
      up = middle
    end
  end
  return entry_from(log, up)
end

-- new_finder returns a function that finds an ID which is not above the highest of the log. The function returns the sequence of
-- its event if the ID was the highest when it was appended. If not, it returns nil and the first highest ID above it: 8 for
-- the 5 of the example. It is fast for IDs that follow each other. The argument last is the last sequence of the log.
local function new_finder(log, last)
  local previous_id            -- the last ID that was asked for
  local sequence, own, highest -- the entry at which that search ended: its sequence, its event's ID, and the highest ID up to it
  return function(id)
    if not sequence or id < previous_id then
      sequence, own, highest = search_highest(log, last, id, 1)
    elseif highest < id then -- it is further on, most likely in the next entry
      sequence, own, highest = entry_from(log, sequence + 1)
      if sequence and highest < id then
        sequence, own, highest = search_highest(log, last, id, sequence + 1)
      end
    end
    previous_id = id
    if own == id then
      return sequence
    end
    return nil, highest
  end
end

-- encode_late_batch returns the member of the sorted set of late batches: last ID, first ID, first sequence and number of events. The last ID comes
-- first, so that ZRANGEBYLEX from an ID finds the only batch that can have it.
local function encode_late_batch(first_id, last_id, first, count)
  return last_id .. first_id .. format_integer(first) .. ':' .. format_integer(count)
end

-- next_late_batch returns the first late batch whose last ID is id or above: its first ID, first sequence and number of events.
local function next_late_batch(late, id)
  local member = call('ZRANGEBYLEX', late, '[' .. id, '+', 'LIMIT', 0, 1)[1]
  if member then
    local first, count = string.match(member, '^(%d+):(%d+)$', 2 * UUID_BYTES + 1)
    return string.sub(member, UUID_BYTES + 1, 2 * UUID_BYTES), tonumber(first), tonumber(count)
  end
end

-- find_in_late_batches returns the sequence of the event with this ID if a late batch has it.
local function find_in_late_batches(log, late, id)
  local first_id, low, count = next_late_batch(late, id)
  if not first_id or first_id > id then
    return nil
  end
  local up = low + count - 1
  while low < up do
    local middle = floor((low + up) / 2)
    local sequence, own = entry_from(log, middle)
    if sequence and own < id then
      low = sequence + 1
    else
      up = middle
    end
  end
  local sequence, own = entry_from(log, up)
  return own == id and sequence or nil
end

-- uuid_prefix returns the beginning of all UUIDv7s of a time in ms: 32 bits, a hyphen, 16 bits. append.lua drops old late batches with it.
local function uuid_prefix(ms)
  return string.format('%08x-%04x', floor(ms / 65536), ms % 65536)
end
