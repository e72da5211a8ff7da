-- Extends leases in one partition, so that events aren't redelivered while their handlers are still running.
-- KEYS: log, the group's hash, strikes (strikes.lua)
-- ARGV: group, test clock or '', lease duration in ms; then for each run of consecutive events from one fetch: that
--       fetch's fencing token, the first and last sequence, and 1 if the event is a suspect that is still being handled
--       in isolation
-- Returns three lists, like settle.lua: the lost leases, an empty list, and the events that an operator gave up
-- (given_up.lua), whose leases are extended but whose handlers should stop. The lists contain the leases' 1-based
-- indexes, counted across all runs.
--
-- A lease is renewed only if its pending row still has the caller's token, which stops a consumer from taking back an
-- event that has passed to another consumer. The exception is a given-up event, whose row has the next token and which
-- is marked in the hash "strikes". is_given_up checks both, because the next token could also belong to another fetch.
--
-- Fetches assume that no lease expires before the group's field "lapses", so the script lowers that field if necessary.
-- Includes: group_state.lua, given_up.lua

local log, state, strikes = unpack(KEYS)
local group = ARGV[1]
local expires = current_time(ARGV[2]) + ARGV[3]
local FIRST_RUN, RUN_ARGUMENTS = 4, 4

local lapses = call('HGET', state, 'lapses')
if not lapses then
  return missing_key('LOSTGROUP', state)
end

-- find_leases returns a table of sequence → row for the leases from first to last that the run still holds. It records
-- lost and given-up leases in result.
local function find_leases(result, run, first, last)
  local rows = {}
  for _, row in ipairs(call('XPENDING', log, group, first, last, last - first + 1)) do
    if token_of(row) == run.token or is_given_up(strikes, row, run.token) then
      rows[sequence_of(row[ID])] = row
    end
  end
  for sequence = first, last do
    local row, index = rows[sequence], run.leases_before + sequence - run.first + 1
    if not row then
      table.insert(result.lost, index)
    elseif token_of(row) ~= run.token then -- the token differs, so is_given_up matched
      table.insert(result.given_up, index)
    end
  end
  return rows
end

-- end_alone records that the events are no longer being handled in isolation. If a lease expires now, it counts as one
-- crash (strike) instead of four.
local function end_alone(sequences)
  for sequence, field in pairs(load_fields(strikes, sequences)) do
    call('HSET', strikes, sequence, count_strikes(field))
  end
end

-- extend_leases extends a run's leases from first to last, a range of at most PAGE events.
local function extend_leases(result, run, first, last)
  local rows = find_leases(result, run, first, last)
  local alike = {} -- grouped by owner and delivery count, because one XCLAIM sets only one of each
  for sequence = first, last do
    local row = rows[sequence]
    if row then
      local kind = row[OWNER] .. ' ' .. format_integer(row[COUNT])
      alike[kind] = alike[kind] or {owner = row[OWNER], count = row[COUNT], sequences = {}}
      table.insert(alike[kind].sequences, sequence)
    end
  end
  for _, leases in pairs(alike) do
    set_pending(log, group, leases.owner, leases.sequences, expires, leases.count)
    if not run.is_alone then
      end_alone(leases.sequences)
    end
  end
end

local result, lease_count = {lost = {}, given_up = {}}, 0
for i = FIRST_RUN, #ARGV, RUN_ARGUMENTS do
  local token, first, last, alone = unpack(ARGV, i, i + RUN_ARGUMENTS - 1)
  local run = {token = tonumber(token), first = tonumber(first), last = tonumber(last), is_alone = alone == '1', leases_before = lease_count}
  for from = run.first, run.last, PAGE do
    extend_leases(result, run, from, min(run.last, from + PAGE - 1))
  end
  lease_count = lease_count + run.last - run.first + 1
end

local next_expiry, has_parked = parse_lapses(lapses) -- the field also has a flag, which must be preserved
if #result.lost == lease_count then
  require_master(state) -- a demoted master doesn't know the new master's leases, and must not report them as lost
elseif expires < next_expiry then
  call('HSET', state, 'lapses', format_lapses(expires, has_parked))
end
return {result.lost, {}, result.given_up}
