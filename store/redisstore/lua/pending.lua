-- Defines how Rheo uses a Redis consumer group's pending list, and has the functions that write to it. The list holds
-- every event that the group has reached but not finished, and thus all leases and retries. The scripts call an entry
-- of this list a "row". Rheo repurposes a row's owner and its two numbers (docs/design/stores.md explains why):
--
--   state of the event                     owner (Redis consumer)  due at                 delivery count
--   leased                                 the process             the lease's expiry     token * ATTEMPTS + attempt
--   waiting for a retry                    WAITING                 the backoff's end      failed attempts
--   waiting for others with its key        BEHIND .. key           NEVER                  failed attempts
--   possible poison message (strikes.lua)  SUSPECT                 NEVER                  failed attempts
--   parked                                 PARKED                  see lanes.lua          failed attempts
--
-- The token is the fetch's fencing token. When many events are waiting, a fetch "parks" them, which adds them to an
-- index (lanes.lua) so that later fetches needn't scan them here.
--
-- Redis stores an idle time but no due time. Rheo therefore backdates each row so that its idle time reaches TEN_YEARS
-- when it is due, which lets XPENDING IDLE list the due rows. The list outlives an upgrade, so
-- neither the table above nor any constant except MOST_WAITING may change.
--
-- Below, "log" is the key of a partition's Redis stream, and "group" is the name of the Redis consumer group.

local TEN_YEARS = 315360000000 -- ms
local ATTEMPTS = 1048576       -- 2^20, which leaves 33 bits of a Lua number for the token (tokenBits in leases.go)
local WAITING = '\0waiting'    -- a process's name never starts with NUL
local SUSPECT = '\0suspect'
local BEHIND = '\0behind '
local PARKED = BEHIND .. '*'
local MOST_WAITING = 64        -- above this, waiting events are parked to keep scans short (TestWaitingIsFree)

-- The columns of an XPENDING row. IDLE is in ms. ID also indexes log entries.
local ID, OWNER, IDLE, COUNT = 1, 2, 3, 4
local FAILURES = COUNT -- a waiting event's delivery count is its number of failed attempts

local function token_of(row)
  return floor(row[COUNT] / ATTEMPTS)
end

local function attempt_of(row)
  return row[COUNT] % ATTEMPTS
end

-- set_pending sets the owner, due time and delivery count of up to PAGE events, and returns the IDs of those that are
-- still in the log. It ignores events that aren't pending yet, unless option is 'FORCE'.
local function set_pending(log, group, owner, sequences, due, count, option)
  local args = {'XCLAIM', log, group, owner, 0}
  for i = 1, #sequences do
    args[5 + i] = sequences[i]
  end
  -- For NEVER, this time is in the future. Redis then substitutes the current time, so the row isn't due for ten years.
  local delivered_at = due == AT_ONCE and 0 or due - TEN_YEARS
  local n = #args
  args[n + 1], args[n + 2] = 'TIME', delivered_at
  args[n + 3], args[n + 4] = 'RETRYCOUNT', count
  args[n + 5], args[n + 6] = 'JUSTID', option
  return call(unpack(args))
end

-- list_missing returns the sequences that are absent from ids, the result of set_pending.
local function list_missing(sequences, ids)
  local missing, found = {}, {}
  if #ids == #sequences then
    return missing
  end
  for _, id in ipairs(ids) do
    found[sequence_of(id)] = true
  end
  for _, sequence in ipairs(sequences) do
    if not found[sequence] then
      missing[#missing + 1] = sequence
    end
  end
  return missing
end

-- An event list pairs sequences with attempt counts. It uses two parallel lists, because a table per event would cost
-- the server too much.
local function new_event_list()
  return {sequences = {}, attempts = {}}
end

local function add_event(list, sequence, attempts)
  local n = #list.sequences + 1
  list.sequences[n], list.attempts[n] = sequence, attempts
end

-- set_waiting is like set_pending, but takes an event list of any length, whose attempts become the delivery counts. It
-- returns the sequences that are no longer in the log. Redis 7.0 drops those from the pending list, whereas on earlier
-- versions the next fetch removes them.
local function set_waiting(log, group, owner, events, due, option)
  local by_failures = {} -- one XCLAIM sets only one delivery count
  for i, sequence in ipairs(events.sequences) do
    local failures = events.attempts[i]
    local list = by_failures[failures] or {}
    by_failures[failures] = list
    list[#list + 1] = sequence
  end
  local missing = {}
  for failures, list in pairs(by_failures) do
    for_each_page(list, function(page)
      local ids = set_pending(log, group, owner, page, due, failures, option)
      for _, sequence in ipairs(list_missing(page, ids)) do
        missing[#missing + 1] = sequence
      end
    end)
  end
  return missing
end

-- remove_pending finishes events, and returns how many of them were pending.
local function remove_pending(log, group, sequences)
  local count = 0
  for_each_page(sequences, function(page)
    count = count + call('XACK', log, group, unpack(page))
  end)
  return count
end

-- set_position sets the Redis consumer group's last-delivered ID.
local function set_position(log, group, position)
  if redis.REDIS_VERSION_NUM then -- Redis 7.0 or later, which derives the group's lag from ENTRIESREAD
    call('XGROUP', 'SETID', log, group, position, 'ENTRIESREAD', position)
  else
    call('XGROUP', 'SETID', log, group, position)
  end
end

-- find_frontier returns the committed offset, up to which the group has finished every event.
local function find_frontier(log, group, position)
  local first = call('XPENDING', log, group, '-', '+', 1)[1]
  return first and sequence_of(first[ID]) - 1 or position
end

-- has_many_waiting reports whether so many events are waiting for a retry that they should be parked. It returns false
-- if the Redis consumer group is missing.
local function has_many_waiting(log, group)
  return #redis.pcall('XPENDING', log, group, '-', '+', MOST_WAITING + 1, WAITING) > MOST_WAITING
end
