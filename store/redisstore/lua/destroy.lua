-- For scripts that destroy a Redis consumer group. Redis frees its pending list in one go, so they first shorten a long one, in several runs.
local AGAIN = 'again' -- the reply of a script that must run again

-- find_long_end returns the last pending sequence if the pending list is long, and otherwise nil.
local function find_long_end(log, group)
  local summary = redis.pcall('XPENDING', log, group) -- it fails if the Redis group does not exist
  return (summary[1] or 0) > 2 * PAGE and sequence_of(summary[3]) or nil
end

-- list_pending returns the first pending sequences of a range.
local function list_pending(log, group, first, last, count)
  local sequences = {}
  for i, p in ipairs(call('XPENDING', log, group, first, last, count)) do
    sequences[i] = sequence_of(p[1])
  end
  return sequences
end
