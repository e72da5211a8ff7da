-- Helpers for delete_keys.lua and seek_group.lua, which destroy a Redis consumer group. Redis frees a pending list all
-- at once, which blocks the server if the list is long. Those scripts therefore remove PAGE entries per call and reply
-- AGAIN until the list is short. runSteps in calls.go repeats the call for as long as it gets that reply.
local AGAIN = 'again'

-- find_long_end returns the last pending sequence if the pending list is too long to destroy, and nil otherwise.
local function find_long_end(log, group)
  local LONG = 2 * PAGE
  local summary = redis.pcall('XPENDING', log, group) -- fails if the Redis group doesn't exist
  local count, last_id = summary[1] or 0, summary[3]
  return count > LONG and sequence_of(last_id) or nil
end
