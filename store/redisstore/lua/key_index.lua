-- Keeps the index that lets a query find the events of one key without reading the whole log. It is a sorted set for each partition, with a member for
-- each event that has a key: the key, a zero byte, and the sequence in 16 digits. All scores are 0, so Redis sorts
-- the members as text, and the events of a key are one range. The format is stored, and query_keys.go reads it.
--
-- The set is created with the partition, and has the empty text as a member so that it never disappears. Scripts change it only if it
-- exists. So an index is either complete or missing, also after Redis has evicted it. If it is missing, queries read the log.
--
-- index_members would create the set, so its caller must check that by_key exists.
-- Includes: entries.lua

-- add_member adds the member of an event to a list, if the event has a key. An event begins with timestamp, ID and key, each followed by a zero byte.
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

-- unindex_entries removes up to PAGE entries of the log from the index.
local function unindex_entries(by_key, entries)
  local members = {}
  for _, entry in ipairs(entries) do
    add_member(members, fields_of(entry) or '', sequence_of(entry[1]))
  end
  if #members > 0 then
    call('ZREM', by_key, unpack(members))
  end
end
