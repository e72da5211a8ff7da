-- Finds an event by its ID, so that append.lua can detect duplicates without an index entry per ID.
--
-- UUIDv7s sort by time, so most IDs are higher than all earlier ones. Each log entry also records the highest UUIDv7 so
-- far (entries.lua). That running maximum never decreases, so a binary search finds any ID that was the maximum when it
-- was appended. For example, the IDs 3, 8, 5, 9 have the maximums 3, 8, 8, 9, and new_finder finds all but 5.
--
-- An append of several ascending IDs below the maximum is a "late batch". The sorted set "late" has one member per
-- batch, and their ID ranges don't overlap, so find_in_late_batches can locate the batch and then search within it. The
-- members' format is stored and must not change. All other IDs are in hashes, which append.lua searches itself.
-- Includes: entries.lua

local UUID_BYTES = 36

-- entry_from returns the sequence, the event ID and the running maximum ID of the first entry at or after "first".
local function entry_from(log, first)
  local entry = call('XRANGE', log, first, '+', 'COUNT', 1)[1]
  if entry then
    return sequence_of(entry[1]), ids_of(entry)
  end
end

-- search_highest finds the first entry at or after low whose running maximum is at least id, and returns the same
-- values as entry_from. id must not exceed the maximum at the end of the log.
local function search_highest(log, last, id, low)
  -- Most IDs are near the end of the log, so gallop backwards from there to narrow the range before bisecting it.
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

-- new_finder returns a function that looks up an ID in a log that ends at the sequence "last". The ID must not exceed
-- the log's maximum. The function returns the event's sequence if the ID was the maximum when it was appended.
-- Otherwise it returns nil and the next higher maximum, which is 8 for the ID 5 in the example above. Lookups of
-- consecutive IDs are fast.
local function new_finder(log, last)
  local previous_id
  local sequence, own, highest -- the entry where the previous lookup ended, as returned by entry_from
  return function(id)
    if not sequence or id < previous_id then
      sequence, own, highest = search_highest(log, last, id, 1)
    elseif highest < id then -- the ID is further on, most likely in the next entry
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

-- encode_late_batch returns a late batch's member for the sorted set. The last ID comes first, so that ZRANGEBYLEX from
-- any ID finds the only batch that could contain it.
local function encode_late_batch(first_id, last_id, first, count)
  return last_id .. first_id .. format_integer(first) .. ':' .. format_integer(count)
end

-- decode_late_batch returns a late batch's first ID, first sequence and size.
local function decode_late_batch(member)
  local first, count = string.match(member, '^(%d+):(%d+)$', 2 * UUID_BYTES + 1)
  return string.sub(member, UUID_BYTES + 1, 2 * UUID_BYTES), tonumber(first), tonumber(count)
end

-- next_late_batch finds the first late batch whose last ID is at least id, and returns its first ID, first sequence and
-- size.
local function next_late_batch(late, id)
  local member = call('ZRANGEBYLEX', late, '[' .. id, '+', 'LIMIT', 0, 1)[1]
  if member then
    return decode_late_batch(member)
  end
end

-- find_in_late_batches returns the sequence of the event with this ID, or nil if no late batch contains it.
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
