-- Computes the digest of an event's key: the first 16 hex digits of its SHA-1. Groups store only digests, because erasing an event must leave no copy
-- of its key. Digests name lanes and Redis consumers, so the formula must not change, and digestKey in wake.go must give the same result.
local find, sub, sha1hex = string.find, string.sub, redis.sha1hex -- because a fetch calls them for each event

-- event_of returns the event in an entry of the log, or '' if somebody else has added the entry. Rheo's first field is "e" (entries.lua).
local function event_of(entry)
  local fields = entry[2]
  return fields[1] == 'e' and fields[2] or ''
end

-- key_of returns the digest, or nil if the event has no key. An event begins with timestamp, ID and key, each followed by a zero byte.
-- A pattern would take four times as long.
local function key_of(event)
  local timestamp_end = find(event, '\0', 1, true)
  local id_end = timestamp_end and find(event, '\0', timestamp_end + 1, true)
  local key_end = id_end and find(event, '\0', id_end + 1, true)
  if key_end and key_end > id_end + 1 then
    return sub(sha1hex(sub(event, id_end + 1, key_end - 1)), 1, 16)
  end
end
