-- Maintains the index that lets a query find one key's events without reading the whole log. Each partition has a
-- sorted set with one member per keyed event: the key, a zero byte, and the sequence padded to 16 digits. All scores
-- are 0, so the members sort lexicographically and each key's events form one range. The format is stored, and
-- query_keys.go reads it.
--
-- The set is created with the partition, and contains the empty string so that Redis never removes it for being empty.
-- Scripts must only add to the set if it exists, which callers of index_members have to check. An index is therefore
-- either complete or missing, even after an eviction. If it is missing, queries read the log instead.
-- Includes: entries.lua

-- add_member appends an event's index member to members, unless the event has no key.
local function add_member(members, event, sequence)
  local key_and_zero = string.match(event, '^-?%d+%z[^%z]*%z([^%z]+%z)')
  if key_and_zero then
    members[#members + 1] = key_and_zero .. string.format('%016.0f', sequence)
  end
end

local function index_members(by_key, members)
  for_each_page(members, function(page)
    local arguments = {}
    for i = 1, #page do
      arguments[2 * i - 1], arguments[2 * i] = '0', page[i]
    end
    call('ZADD', by_key, unpack(arguments))
  end)
end

-- unindex_entries removes up to PAGE log entries from the index.
local function unindex_entries(by_key, entries)
  local members = {}
  for _, entry in ipairs(entries) do
    add_member(members, fields_of(entry) or '', sequence_of(entry[1]))
  end
  if #members > 0 then
    call('ZREM', by_key, unpack(members))
  end
end
