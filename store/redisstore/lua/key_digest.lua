-- Finds the key of an event, in the form that fetch_keys.lua explains.
local find, sub, sha1hex = string.find, string.sub, redis.sha1hex -- because a fetch calls them for each event

-- event_of returns the event of an entry, or '' if somebody else has added the entry.
local function event_of(entry)
  local fields = entry[2]
  return fields[1] == 'e' and fields[2] or ''
end

-- key_of returns the digest of an event's key, or nil if it has none. A pattern would take four times as long.
local function key_of(event)
  local id = find(event, '\0', 1, true)
  local key = id and find(event, '\0', id + 1, true)
  local after = key and find(event, '\0', key + 1, true)
  if after and after > key + 1 then
    return sub(sha1hex(sub(event, key + 1, after - 1)), 1, 16)
  end
end
