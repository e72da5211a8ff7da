-- Read-only helpers that decode the rows of the pending list, according to the table in pending.lua.
--
-- They are separate from pending.lua because Lua creates all of a script's functions on every call, and settle.lua,
-- which runs for every acknowledgement, doesn't need them.
-- Includes: pending.lua

-- due_time_of converts a row's idle time to its due time. listed_at is the server time at which XPENDING listed the row
-- (see find_list_time).
local function due_time_of(row, listed_at)
  return listed_at - row[IDLE] + TEN_YEARS
end

-- is_waiting reports whether an owner is one of the reserved names for waiting events, which start with NUL. Any other
-- owner holds leases, although they may have expired.
local function is_waiting(owner)
  return string.byte(owner) == 0
end

-- is_behind reports whether an owner's events are waiting for their key. It is also true for PARKED, whose name starts
-- with BEHIND.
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

-- find_list_time works out the server time at which XPENDING listed a row. It lists that row again between two clock
-- readings, since such a short command usually starts and ends in the same millisecond, and compares the idle times. On
-- a slow server, the result is slightly late.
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

-- list_owners returns {name, number of events} for each owner.
local function list_owners(log, group)
  return call('XPENDING', log, group)[4] or {}
end

-- list_leases returns the first count leased rows that have been idle for at least min_idle, each with the extra field
-- "sequence". It queries each process separately, because XPENDING would otherwise walk all the waiting events.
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
