-- Changes the configuration of a group in one partition.
-- KEYS: group, log, keys
-- ARGV: maximum of attempts, order, digest of the filter, group
local state, log, keys = unpack(KEYS)
local order, group = ARGV[2], ARGV[4]
local saved = call('HMGET', state, 'position', 'ordered')
if not saved[1] then
  return missing_key('LOSTGROUP', state)
end

-- list_unparked returns the pending events that are not parked. Those that waited for their key become due, so that a fetch decides again.
local function list_unparked()
  local all = {}
  for _, c in ipairs(redis.pcall('XPENDING', log, group)[4] or {}) do -- if the Redis group was destroyed, nothing is pending
    local sequences, attempts = {}, {}
    for i, p in ipairs(c[1] ~= PARKED and call('XPENDING', log, group, '-', '+', c[2], c[1]) or {}) do
      sequences[i], attempts[i] = sequence_of(p[1]), p[4]
      all[#all + 1] = sequences[i]
    end
    if #sequences > 0 and string.sub(c[1], 1, #BEHIND) == BEHIND then
      set_waiting(log, group, WAITING, sequences, attempts, 0)
      call('HSET', state, 'waits', 0, 'behind', 0)
    end
  end
  table.sort(all)
  return all
end

-- note_keys builds the hash of keys again, because fetches have kept it only if the old order needed it.
local function note_keys(sequences)
  local by_key = {}
  for _, sequence in ipairs(sequences) do
    local entry = call('XRANGE', log, sequence, format_integer(sequence) .. '-0')[1]
    local key = entry and key_of(event_of(entry))
    if key then
      by_key[key] = by_key[key] or {}
      table.insert(by_key[key], format_integer(sequence))
    end
  end
  call('UNLINK', keys)
  for key, list in pairs(by_key) do
    call('HSET', keys, key, table.concat(list, ' '))
  end
end

call('HSET', state, 'attempts', ARGV[1], 'ordered', order, 'filter', ARGV[3])
if order ~= saved[2] then
  local sequences = list_unparked()
  note_keys(order ~= '0' and order ~= '1' and sequences or {})
end
return 1
