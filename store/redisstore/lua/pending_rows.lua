-- Finds out the state of pending events from their rows. Redis has no due time, so Rheo backdates each entry: it is due
-- once it has been idle for TEN_YEARS. pending.lua has the table of owners, and this file must follow it.
--
-- The functions only read. They are apart from pending.lua because Lua creates all functions of a script on each call, and settle.lua, which
-- runs for each acknowledgement, needs none of them.
-- Includes: pending.lua

-- due_time_of needs the server time at which XPENDING listed the row; see find_list_time.
local function due_time_of(row, listed_at)
  return listed_at - row[IDLE] + TEN_YEARS
end

-- is_waiting returns whether the events of an owner wait: only the reserved names begin with a NUL. All others have a lease, which may have expired.
local function is_waiting(owner)
  return string.byte(owner) == 0
end

-- is_behind returns whether the events of an owner wait for others of their key (BEHIND), or in the index of a large backlog (PARKED).
-- The name PARKED begins with BEHIND, too.
local function is_behind(owner)
  return string.sub(owner, 1, #BEHIND) == BEHIND
end

local function sequences_of(rows)
  local sequences = {}
  for i, row in ipairs(rows) do
    sequences[i] = sequence_of(row[ID])
  end
  return sequences
end

-- find_list_time returns the server time at which XPENDING listed a row. It lists the entry again between two reads of the clock, because so
-- short a command mostly begins and ends in the same ms. On a slow server, the result is a little late.
local function find_list_time(log, group, row)
  local TRIES = 10
  local listed_at = NEVER
  for _ = 1, TRIES do
    local before = server_time()
    local idle_now = call('XPENDING', log, group, row[ID], row[ID], 1)[1][IDLE]
    local after = server_time()
    listed_at = min(listed_at, after - (idle_now - row[IDLE]))
    if before == after then
      break
    end
  end
  return listed_at
end

-- list_owners returns {name, number of events} of each owner.
local function list_owners(log, group)
  return call('XPENDING', log, group)[4] or {}
end

-- list_leases returns the first rows that have a lease and have been idle for so long, each with the further field "sequence". It asks once
-- per process, because XPENDING would otherwise step over all events that wait.
local function list_leases(log, group, min_idle, from, count)
  local rows = {}
  for _, pair in ipairs(list_owners(log, group)) do
    local owner = pair[1]
    if not is_waiting(owner) then
      for _, row in ipairs(call('XPENDING', log, group, 'IDLE', min_idle, from, '+', count, owner)) do
        row.sequence = sequence_of(row[ID])
        rows[#rows + 1] = row
      end
    end
  end
  table.sort(rows, function(a, b) return a.sequence < b.sequence end)
  return {unpack(rows, 1, min(#rows, count))}
end
