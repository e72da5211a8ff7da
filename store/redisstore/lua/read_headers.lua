-- Reads a range of the log like XRANGE, but cuts off the payloads that the caller has no use for. It changes nothing.
-- KEYS: metadata, log
-- ARGV: first sequence, last sequence, maximum of entries, the sequence up to which all events keep their payloads,
--       and then the event types that keep theirs
-- Returns the entries, the size of their events before the cut, and the partition's last sequence.
local meta, log = unpack(KEYS)
local first, last, count, whole_through = unpack(ARGV, 1, 4)
local BEGINNING = 64 -- bytes to keep, by which fetch_selected.lua recognizes an event (noteRead in select.go)

local is_wanted = {}
for i = 5, #ARGV do
  is_wanted[ARGV[i]] = true
end

local entries = call('XRANGE', log, first, last, 'COUNT', count)
local bytes = 0
for _, entry in ipairs(entries) do
  local fields = entry[2]
  bytes = bytes + #fields[2]
  -- event.go describes the format. The pattern does not match an entry that another program has added.
  local event_type, payload_at = string.match(fields[2], '^[^%z]*%z[^%z]*%z[^%z]*%z([^%z]*)%z[^%z]*%z()')
  if event_type and not is_wanted[event_type] and sequence_of(entry[1]) > tonumber(whole_through) then
    fields[2] = string.sub(fields[2], 1, max(payload_at, BEGINNING)) -- an empty payload would mean an erased event
  end
end
return {entries, bytes, tonumber(call('HGET', meta, 'high') or 0)}
