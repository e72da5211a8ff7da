-- Computes the digest of an event's key: the first 16 hex digits of its SHA-1. Groups store only digests, because
-- erasing an event must leave no copy of its key. Digests are stored in the names of lanes and Redis consumers, so the
-- formula must not change, and must match digestKey in wake.go.
local find, sub, sha1hex = string.find, string.sub, redis.sha1hex -- locals are faster, and these run for every event

-- event_of returns the event in a log entry (entries.lua), or '' if Rheo didn't write the entry.
local function event_of(entry)
  local fields = entry[2]
  return fields[1] == 'e' and fields[2] or ''
end

-- key_of returns the digest of an event's key, or nil if it has no key. The key is the third of the event's
-- zero-terminated fields. Matching it with a pattern would take four times as long.
local function key_of(event)
  local timestamp_end = find(event, '\0', 1, true)
  local id_end = timestamp_end and find(event, '\0', timestamp_end + 1, true)
  local key_end = id_end and find(event, '\0', id_end + 1, true)
  if key_end and key_end > id_end + 1 then
    return sub(sha1hex(sub(event, id_end + 1, key_end - 1)), 1, 16)
  end
end
