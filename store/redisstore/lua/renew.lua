-- Extends leases in one partition, so that other consumers do not get events whose handlers are still running.
-- KEYS: log, the group's hash, strikes (a hash; an event gets a strike when its lease expires)
-- ARGV: group, the clock of a test or '', lease duration in ms; then, for each run (consecutive events that one fetch has leased): the fencing token
--       of that fetch, the first and last sequence, and 1 if the event is still handled alone, as a possible poison message
-- Returns three lists of places, like settle.lua: the lost leases, an empty list, and the events that an operator has given up (no more retries;
-- given_up.lua). The leases of these are extended, too, but their handlers should stop. A place is the index of a lease from 1, counted through all runs.
--
-- A lease is an entry (row) of the Redis pending list (pending.lua). It counts if the row still has its token, as in settle.lua. So a consumer
-- that has lost an event cannot take it back. The one exception is a given up event: its row has the next token, and strikes has a mark for it.
-- is_given_up checks both, because the next token alone could be that of another fetch.
--
-- The group's field "lapses" is a time before which no lease expires. Fetches rely on it, so the script lowers it if the new expiry is earlier.
-- Includes: group_state.lua, given_up.lua

local log, state, strikes = unpack(KEYS)
local group = ARGV[1]
local expires = current_time(ARGV[2]) + ARGV[3]
local FIRST_RUN, RUN_ARGUMENTS = 4, 4

local lapses = call('HGET', state, 'lapses')
if not lapses then
  return missing_key('LOSTGROUP', state)
end

-- find_leases returns the rows from first to last that are the run's leases, by sequence. It notes the places of the others, and of given up events.
local function find_leases(result, run, first, last)
  local rows = {}
  for _, row in ipairs(call('XPENDING', log, group, first, last, last - first + 1)) do
    if token_of(row) == run.token or is_given_up(strikes, row, run.token) then
      rows[sequence_of(row[ID])] = row
    end
  end
  for sequence = first, last do
    local row, place = rows[sequence], run.leases_before + sequence - run.first + 1
    if not row then
      table.insert(result.lost, place)
    elseif token_of(row) ~= run.token then -- only is_given_up lets such a row in
      table.insert(result.given_up, place)
    end
  end
  return rows
end

-- end_alone removes the suffix ALONE from the strikes of events, because their process handles other events again. An expiry of the lease then costs
-- one strike, and not four (strikes.lua).
local function end_alone(sequences)
  for sequence, field in pairs(load_fields(strikes, sequences)) do
    call('HSET', strikes, sequence, count_strikes(field))
  end
end

-- extend_leases extends the leases of a run from first to last, which are at most PAGE.
local function extend_leases(result, run, first, last)
  local rows = find_leases(result, run, first, last)
  local alike = {} -- by owner and delivery count, because one command can set only one of each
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

local next_expiry, has_parked = parse_lapses(lapses) -- the field also has a flag for fetch_parking.lua, which must stay as it is
if #result.lost == lease_count then
  require_master(state) -- a former master does not know the leases of the new one, and must not report them as lost
elseif expires < next_expiry then
  call('HSET', state, 'lapses', format_lapses(expires, has_parked))
end
return {result.lost, {}, result.given_up}
