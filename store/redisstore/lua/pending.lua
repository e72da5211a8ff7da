-- Defines and writes the pending list of a Redis consumer group. Each event that a group has begun and not finished is in that list, so it stores all
-- leases and retries. Redis keeps an owner and two numbers for an entry, and Rheo gives them its own meaning (docs/design/stores.md has the reasons):
--
--   state of the event                      owner (a Redis consumer)  due at                    delivery count
--   leased                                  the process               the end of the lease      token * ATTEMPTS + attempt
--   waits for a retry                       WAITING                   the end of its backoff    failed attempts
--   waits for other events of its key       BEHIND .. key             NEVER                     failed attempts
--   possible poison message (strikes.lua)   SUSPECT                   NEVER                     failed attempts
--   parked (see below)                      PARKED                    its time in the index     failed attempts
--
-- The token is the fencing token of the fetch. If many events wait, a fetch parks them: it also puts them into an index (lanes.lua), so that later
-- fetches need not scan them here.
--
-- Redis has no due time, only an idle time. So Rheo backdates each entry: it has been idle for TEN_YEARS when it is due, and XPENDING with IDLE
-- lists the due entries. Processes of the last release read the same list, so nothing in this table, and no constant but MOST_WAITING, may change.
--
-- Here "log" is the key of a partition's Redis stream, and "group" the name of the Redis consumer group. An event's ID
-- is "<sequence>-0".

local TEN_YEARS = 315360000000 -- ms
local ATTEMPTS = 1048576       -- 2^20, which fits a Lua number together with a token of 33 bits (tokenBits in leases.go)
local WAITING = '\0waiting'    -- the name of a process never begins with a NUL
local SUSPECT = '\0suspect'
local BEHIND = '\0behind '
local PARKED = BEHIND .. '*'
local MOST_WAITING = 64        -- if more events wait, they are parked, so that no fetch scans a long list; TestWaitingIsFree needs it

-- The indexes of a row of XPENDING. IDLE is in ms. An entry of the log begins with its ID, too.
local ID, OWNER, IDLE, COUNT = 1, 2, 3, 4
local FAILURES = COUNT -- for an event that waits

local function token_of(row)
  return floor(row[COUNT] / ATTEMPTS)
end

local function attempt_of(row)
  return row[COUNT] % ATTEMPTS
end

-- set_pending gives up to PAGE events an owner, a due time and a delivery count. It returns the IDs of those that the log has. Without the
-- option 'FORCE', it leaves out events that are not pending yet.
local function set_pending(log, group, owner, sequences, due, count, option)
  local args = {'XCLAIM', log, group, owner, 0}
  for i = 1, #sequences do
    args[5 + i] = sequences[i]
  end
  -- For NEVER this is in the future. Redis then uses the present time, so the entry is not due for ten years.
  local delivered_at = due == AT_ONCE and 0 or due - TEN_YEARS
  local n = #args
  args[n + 1], args[n + 2] = 'TIME', delivered_at
  args[n + 3], args[n + 4] = 'RETRYCOUNT', count
  args[n + 5], args[n + 6] = 'JUSTID', option
  return call(unpack(args))
end

-- list_missing returns the sequences that are not among the IDs that set_pending has returned.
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

-- An event list has events with their attempts. It is two lists, because a table for each event would cost the server too much.
local function new_event_list()
  return {sequences = {}, attempts = {}}
end

local function add_event(list, sequence, attempts)
  local n = #list.sequences + 1
  list.sequences[n], list.attempts[n] = sequence, attempts
end

-- set_waiting is set_pending for an owner such as WAITING, and an event list of any length with the failed attempts. It returns the sequences
-- that are no longer in the log. Redis 7.0 removes these from the pending list. Earlier versions keep them, and the next fetch removes them.
local function set_waiting(log, group, owner, events, due, option)
  local by_failures = {} -- because one command can set only one delivery count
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

-- set_position sets the sequence after which Redis sees new events for the group.
local function set_position(log, group, position)
  if redis.REDIS_VERSION_NUM then -- since Redis 7.0, which also shows the group's lag
    call('XGROUP', 'SETID', log, group, position, 'ENTRIESREAD', position)
  else
    call('XGROUP', 'SETID', log, group, position)
  end
end

-- find_frontier returns the committed offset: the sequence up to which the group has finished all events.
local function find_frontier(log, group, position)
  local first = call('XPENDING', log, group, '-', '+', 1)[1]
  return first and sequence_of(first[ID]) - 1 or position
end

-- has_many_waiting returns whether the next fetch will park the events that wait for a retry. If the Redis group is missing, it returns false.
local function has_many_waiting(log, group)
  return #redis.pcall('XPENDING', log, group, '-', '+', MOST_WAITING + 1, WAITING) > MOST_WAITING
end
