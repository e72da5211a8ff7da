-- Ends leases in one partition, and stores the outcome of each event. Package ledger and pgstore have the same rules:
--
--   outcome      the event                                                          its strikes (strikes.lua)
--   acknowledge  is finished                                                        are cleared
--   reject       is dead-lettered                                                   are cleared
--   retry        waits for the delay; the attempt counts                            are cleared
--   continue     waits for the delay with a new reason; the attempt doesn't count   are cleared
--   release      waits for the delay; the attempt doesn't count                     are kept
--
-- "continue" is a release by a handler that has done part of its work. There are three exceptions to the table:
--   - If an operator gave the event up, an acknowledgement is refused, and any other outcome dead-letters the event.
--   - If the event's predecessor is still pending, the event is "early" and keeps its lease.
--   - A released suspect (possible poison message) waits for a fetch that asks for suspects.
--
-- A lease is a pending row whose delivery count contains the fetch's fencing token (pending.lua). If the row is gone or
-- has a different token, the lease is lost, and the script leaves the event alone.
--
-- KEYS: log, the group's hash, reasons (last errors), dead letters, untouched batches, strikes
-- ARGV: group, test clock, then the runs (see read_run). A run is a range of sequences with one token and one outcome.
-- Returns three lists, of the lost, early and refused leases, or {} if all three are empty. The lists contain the
-- leases' 1-based indexes, counted across all runs.
--
-- An "untouched batch" is a range of new events from one fetch whose leases haven't changed since. A hash maps the
-- fetch's token to that range, so that the start of the range can be acknowledged without reading the pending list
-- (BenchmarkKeys). Any script that changes such a lease, other than by renewing it, must remove the batch from the
-- hash. untouched_batches_test.go checks that.
-- Includes: given_up.lua

local log, state, reasons, dead, batches, strikes = unpack(KEYS)
local group = ARGV[1]
local now = current_time(ARGV[2])
local FIRST_RUN, RUN_ARGUMENTS = 3, 8

local stored_position, stored_waits = unpack(call('HMGET', state, 'position', 'waits'))
if not stored_position then
  return missing_key('LOSTGROUP', state)
end

-- new_result returns the script's only mutable state.
local function new_result()
  return {
    lost = {},    -- the indexes of lost leases
    early = {},   -- the indexes of events whose predecessor is still pending
    refused = {}, -- the indexes of acknowledgements for events that an operator gave up (given_up.lua)
    marks = {},   -- HSET arguments that mark events as held in the strikes hash (strikes.lua)
    next_retry = tonumber(stored_waits), -- none of the group's retries is due before this time
    has_retried = false,
  }
end

local function read_run(i, leases_before)
  local token, first, last, outcome, delay, held, reason, afters = unpack(ARGV, i, i + RUN_ARGUMENTS - 1)
  return {
    token = token, first = tonumber(first), last = tonumber(last), outcome = outcome,
    delay = tonumber(delay), -- ms
    is_held = held == '1',   -- a circuit breaker is deferring the events, and may wake them early
    reason = reason,
    -- Each event's predecessor, which must be finished first, or '' if no event has one. For the run 10 to 13, "4-7: 7
    -- 0 4 10" means that 10 follows 7, 11 has no predecessor, 12 follows 4, and 13 follows 10. The optional prefix
    -- "4-7:" is the range of the predecessors that lie before the run. See formatAfters in settle.go.
    afters = afters,
    leases_before = leases_before, -- the number of leases in the earlier runs
  }
end

local function lease_index(run, sequence)
  return run.leases_before + sequence - run.first + 1
end

local function note_lost(result, run, first, last)
  for sequence = first, last do
    table.insert(result.lost, lease_index(run, sequence))
  end
end

-- find_leased returns two event lists (pending.lua): the run's events that are still leased with its token, and those
-- that were given up. It records the rest as lost. For speed, the loop calls no functions in the common case.
local function find_leased(result, run)
  local token = tonumber(run.token)
  local token_base = token * ATTEMPTS
  local sequences, attempts, n, given_up = {}, {}, 0, new_event_list()
  local expected = run.first -- the first sequence not yet accounted for
  for from = run.first, run.last, PAGE do
    local to = min(run.last, from + PAGE - 1)
    local rows = call('XPENDING', log, group, from, to, to - from + 1)
    local has_no_gap = #rows == to - from + 1 -- without gaps, the sequence follows from the index
    for i = 1, #rows do
      local row = rows[i]
      local attempt = row[COUNT] - token_base
      local has_token = attempt > 0 and attempt < ATTEMPTS
      if has_token or is_given_up(strikes, row, token) then
        local sequence = has_no_gap and from + i - 1 or sequence_of(row[ID])
        if sequence > expected then
          note_lost(result, run, expected, sequence - 1)
        end
        expected = sequence + 1
        if has_token then
          n = n + 1
          sequences[n], attempts[n] = sequence, attempt
        else
          add_event(given_up, sequence, attempt_of(row))
        end
      end
    end
  end
  note_lost(result, run, expected, run.last)
  return {sequences = sequences, attempts = attempts}, given_up
end

-- may_follow_pending reports whether any predecessor before the run may still be pending, using one command for the
-- whole run.
local function may_follow_pending(run)
  local lowest, highest = string.match(run.afters, '^(%d+)%-(%d+):')
  return lowest ~= nil and #call('XPENDING', log, group, lowest, highest, 1) > 0
end

-- remove_early filters out the events whose predecessor is still pending, which happens when a failover loses the
-- predecessor's acknowledgement. The predecessor will be redelivered, so finishing its successor now would break their
-- order.
local function remove_early(result, run, events)
  local finishes = run.outcome == 'acknowledge' or run.outcome == 'reject'
  local predecessors = {}
  for text in string.gmatch(run.afters, ' (%d+)') do
    predecessors[#predecessors + 1] = tonumber(text)
  end
  local kept, is_finished = new_event_list(), {} -- is_finished holds the events that this run finishes
  for i, sequence in ipairs(events.sequences) do
    local predecessor = predecessors[sequence - run.first + 1]
    local is_next = predecessor == 0 or is_finished[predecessor] or #call('XPENDING', log, group, predecessor, predecessor, 1) == 0
    if is_next then
      add_event(kept, sequence, events.attempts[i])
      is_finished[sequence] = finishes
    else
      table.insert(result.early, lease_index(run, sequence))
    end
  end
  return kept
end

-- acknowledge_untouched acknowledges a run that is the start of an untouched batch, and returns false for any other
-- run.
local function acknowledge_untouched(run)
  local first, last = run.first, run.last
  local batch_first, batch_last = string.match(call('HGET', batches, run.token) or '', '^(%d+):(%d+)$')
  if tonumber(batch_first) ~= first or tonumber(batch_last) < last then
    return false
  end
  local sequences = {}
  for i = 1, last - first + 1 do
    sequences[i] = first + i - 1
  end
  if remove_pending(log, group, sequences) < #sequences then
    return false -- something else changed the pending list, so fall back to find_leased
  end
  if tonumber(batch_last) == last then
    call('HDEL', batches, run.token)
  else
    call('HSET', batches, run.token, format_integer(last + 1) .. ':' .. batch_last)
  end
  return true
end

local function acknowledge_events(events)
  remove_pending(log, group, events.sequences)
  remove_fields(reasons, events.sequences)
end

local function reject_events(events, reason)
  remove_pending(log, group, events.sequences) -- first, because an out-of-memory server refuses ZADD as the first write
  local letters = {}
  for i, sequence in ipairs(events.sequences) do
    letters[i] = {sequence = sequence, attempts = events.attempts[i], reason = reason}
  end
  add_dead_letters(dead, letters, now)
  remove_fields(reasons, events.sequences)
end

-- end_given_up settles events that an operator gave up while they were in flight. It refuses an acknowledgement, and
-- dead-letters the events for any other outcome.
local function end_given_up(result, run, events)
  for i, sequence in ipairs(events.sequences) do
    if run.outcome == 'acknowledge' then
      table.insert(result.refused, lease_index(run, sequence))
    else
      reject_events({sequences = {sequence}, attempts = {events.attempts[i]}}, GIVEN_UP)
      call('HDEL', strikes, sequence)
    end
  end
end

-- await_retry makes events wait for the run's delay. It returns the sequences that are no longer in the log, which
-- count as finished.
local function await_retry(result, run, events)
  if #events.sequences == 0 then
    return {}
  end
  local due = run.delay == 0 and AT_ONCE or now + run.delay
  result.next_retry = min(result.next_retry, due)
  result.has_retried = true
  return set_waiting(log, group, WAITING, events, due)
end

-- mark_held marks the events that a circuit breaker is deferring. The mark shares a hash field with the event's crash
-- count (strikes.lua), so strike_fields supplies the counts to preserve.
local function mark_held(result, run, sequences, missing, strike_fields)
  if not run.is_held or run.delay <= 0 then
    return
  end
  local is_missing = {}
  for _, sequence in ipairs(missing) do
    is_missing[sequence] = true
  end
  for _, sequence in ipairs(sequences) do
    if not is_missing[sequence] then
      table.insert(result.marks, sequence)
      table.insert(result.marks, count_strikes(strike_fields[sequence]) .. ' held ' .. format_integer(now + run.delay))
    end
  end
end

local function save_reason(sequences, reason)
  if reason == '' then
    remove_fields(reasons, sequences)
    return
  end
  for_each_page(sequences, function(page)
    local args = {}
    for i, sequence in ipairs(page) do
      args[2 * i - 1], args[2 * i] = sequence, reason
    end
    call('HSET', reasons, unpack(args))
  end)
end

local function retry_events(result, run, events)
  local missing = await_retry(result, run, events)
  mark_held(result, run, events.sequences, missing, {}) -- settle_run has already cleared the crash counts
  save_reason(events.sequences, run.reason)
  remove_fields(reasons, missing)
end

local function continue_events(result, run, events)
  local waiting = new_event_list()
  for i, sequence in ipairs(events.sequences) do
    add_event(waiting, sequence, events.attempts[i] - 1)
  end
  local missing = await_retry(result, run, waiting)
  save_reason(waiting.sequences, run.reason)
  remove_fields(reasons, missing)
end

-- release_events hides suspects (possible poison messages) from ordinary fetches again, and makes the other events wait
-- for the run's delay.
local function release_events(result, run, events)
  local waiting, suspects = new_event_list(), new_event_list()
  local strike_fields = load_fields(strikes, events.sequences)
  for i, sequence in ipairs(events.sequences) do
    local is_suspect = count_strikes(strike_fields[sequence]) >= SUSPECT_STRIKES
    add_event(is_suspect and suspects or waiting, sequence, events.attempts[i] - 1)
  end
  local missing = await_retry(result, run, waiting)
  mark_held(result, run, waiting.sequences, missing, strike_fields)
  remove_fields(reasons, missing)
  if #suspects.sequences > 0 then
    set_waiting(log, group, SUSPECT, suspects, NEVER)
    local next_report = tonumber(call('HGET', state, 'suspects') or NEVER) -- when a fetch next reports suspects
    call('HSET', state, 'suspects', run.delay == 0 and AT_ONCE or min(next_report, now + run.delay))
  end
end

local function settle_run(result, run)
  local acknowledges_in_order = run.outcome == 'acknowledge' and not may_follow_pending(run)
  if acknowledges_in_order and run.last > run.first and acknowledge_untouched(run) then
    return
  end

  local events, given_up = find_leased(result, run)
  end_given_up(result, run, given_up)
  -- may_follow_pending only covers predecessors before the run. A predecessor inside the run stays pending if its lease
  -- was lost.
  local has_all_leases = #events.sequences == run.last - run.first + 1
  local is_surely_in_order = run.afters == '' or (acknowledges_in_order and has_all_leases)
  if not is_surely_in_order then
    events = remove_early(result, run, events)
  end
  if #events.sequences > 0 then
    call('HDEL', batches, run.token)
  end

  if run.outcome ~= 'release' then
    remove_fields(strikes, events.sequences)
  end
  if run.outcome == 'acknowledge' then
    acknowledge_events(events)
  elseif run.outcome == 'reject' then
    reject_events(events, run.reason)
  elseif run.outcome == 'continue' then
    continue_events(result, run, events)
  elseif run.outcome == 'release' then
    release_events(result, run, events)
  else
    retry_events(result, run, events)
  end
end

-- save_result writes the "held" marks, the time of the next retry ("waits") and the committed offset ("floor").
local function save_result(result, lease_count)
  call_in_pages('HSET', strikes, result.marks)
  if result.has_retried and result.next_retry > now and has_many_waiting(log, group) then
    result.next_retry = AT_ONCE -- makes the next fetch index the waiting events (lanes.lua)
  end
  local may_have_changed = #result.lost + #result.early < lease_count
  if may_have_changed then
    call('HSET', state, 'waits', result.next_retry, 'floor', find_frontier(log, group, tonumber(stored_position)))
  else
    require_master(state) -- a demoted master doesn't know the new master's leases, and must not report them as lost
  end
end

local result, lease_count = new_result(), 0
for i = FIRST_RUN, #ARGV, RUN_ARGUMENTS do
  local run = read_run(i, lease_count)
  settle_run(result, run)
  lease_count = lease_count + run.last - run.first + 1
end
save_result(result, lease_count)
if #result.lost + #result.early + #result.refused == 0 then
  return {} -- the common case; even empty lists in a reply cost the server time
end
return {result.lost, result.early, result.refused}
