-- Ends leases in one partition.
-- KEYS: log, group, reasons, dead letters, untouched batches, strikes
-- ARGV: group, time in tests; then, for each run of leases that end alike, token, first and last sequence, outcome or 'continue', delay in ms,
--       1 if the events are held back, reason, and the events that must be finished before them; formatAfters in settle.go has the format
-- Returns which leases are lost: their places, counted through all runs. The place is negative if an earlier event is open. A list follows,
-- with the places of the acknowledgements that do not count because their events were given up.
--
-- An untouched batch is a lease of several new events in a row, of which nothing has changed since the fetch. The hash of
-- untouched batches has its token, and its first and last sequence. To acknowledge the beginning of such a batch, the script
-- does not have to read the pending list. All other changes remove the batch from the hash.
local log, state, reasons, dead, batches, strikes = unpack(KEYS)
local group = ARGV[1]
local now = current_time(ARGV[2])
local FIRST_RUN, RUN_ARGUMENTS = 3, 8

local saved = call('HMGET', state, 'position', 'attempts', 'waits')
if not saved[1] then
  return missing_key('LOSTGROUP', state)
end
local position, max_attempts, waits = tonumber(saved[1]), tonumber(saved[2]), tonumber(saved[3])
local lost, refused, places, has_retried = {}, {}, 0, false
local marks = {} -- fields and values for the hash of strikes

-- find_held returns the sequences from first to last whose lease has the token, and their attempts. It returns those that were given up
-- apart, each with its sequence, attempt and place, and notes the others as lost.
local function find_held(token, first, last)
  local sequences, attempts, given_up, n, next = {}, {}, {}, 0, first
  local low, high = token * ATTEMPTS, (token + 1) * ATTEMPTS
  local function lose_until(sequence)
    while next < sequence do
      lost[#lost + 1] = places + next - first + 1
      next = next + 1
    end
  end
  for from = first, last, PAGE do
    local to = min(last, from + PAGE - 1)
    local list = call('XPENDING', log, group, from, to, to - from + 1)
    local complete = #list == to - from + 1 -- then the place says which sequence it is
    for i = 1, #list do
      local count = list[i][4]
      if count > low and count < high then
        local sequence = complete and from + i - 1 or sequence_of(list[i][1])
        if sequence > next then
          lose_until(sequence)
        end
        n, next = n + 1, sequence + 1
        sequences[n], attempts[n] = sequence, count - low
      elseif is_given_up(strikes, list[i], token) then
        local sequence = sequence_of(list[i][1])
        lose_until(sequence)
        next = sequence + 1
        given_up[#given_up + 1] = {sequence = sequence, attempt = count % ATTEMPTS, place = places + sequence - first + 1}
      end
    end
  end
  lose_until(last + 1)
  places = places + last - first + 1
  return sequences, attempts, given_up
end

-- may_follow_open returns whether a run may have to wait for an event before its first one. It needs one command for the whole run.
local function may_follow_open(afters)
  local lowest, highest = string.match(afters, '^(%d+)%-(%d+):')
  return lowest ~= nil and #call('XPENDING', log, group, lowest, highest, 1) > 0
end

-- remove_early takes the result of find_held, and leaves out the events that follow an open one. Package ledger explains why.
local function remove_early(sequences, attempts, first, last, afters, finishes)
  local after_of, kept, kept_attempts, finished = {}, {}, {}, {}
  for after in string.gmatch(afters, ' (%d+)') do
    after_of[#after_of + 1] = tonumber(after)
  end
  for i, sequence in ipairs(sequences) do
    local after = after_of[sequence - first + 1]
    if after == 0 or finished[after] or #call('XPENDING', log, group, after, after, 1) == 0 then
      kept[#kept + 1] = sequence
      kept_attempts[#kept] = attempts[i]
      finished[sequence] = finishes
    else
      lost[#lost + 1] = -(places - (last - sequence))
    end
  end
  return kept, kept_attempts
end

-- acknowledge_untouched acknowledges events if they are the beginning of an untouched batch, and returns whether they were.
local function acknowledge_untouched(token, first, last)
  local from, to = string.match(call('HGET', batches, token) or '', '^(%d+):(%d+)$')
  if not from or tonumber(from) ~= first or tonumber(to) < last then
    return false
  end
  local sequences = {}
  for i = 1, last - first + 1 do
    sequences[i] = first + i - 1
  end
  if remove_pending(log, group, sequences) < #sequences then
    return false -- somebody else has changed the pending list, so find_held must look at it
  end
  if tonumber(to) == last then
    call('HDEL', batches, token)
  else
    call('HSET', batches, token, format_integer(last + 1) .. ':' .. to)
  end
  places = places + #sequences
  return true
end

-- finish_events removes events from the pending list. With a reason they become dead letters.
local function finish_events(sequences, attempts, reason)
  remove_pending(log, group, sequences)
  if reason then
    local letters = {}
    for i, sequence in ipairs(sequences) do
      letters[i] = {sequence, attempts[i], reason}
    end
    add_dead_letters(dead, letters, now)
  end
  remove_fields(reasons, sequences)
end

-- end_given_up makes dead letters of events that were given up in flight, unless the consumer wants to acknowledge them.
local function end_given_up(events, outcome)
  for _, e in ipairs(events) do
    if outcome == 'acknowledge' then
      refused[#refused + 1] = e.place
    else
      finish_events({e.sequence}, {e.attempt}, GIVEN_UP)
      call('HDEL', strikes, e.sequence)
    end
  end
end

-- await_retry makes events wait for the next attempt. It returns the sequences that the log no longer has: they are finished. If the events
-- are held back, held has their fields of the hash of strikes.
local function await_retry(sequences, attempts, delay, held)
  if #sequences == 0 then
    return {}
  end
  local due = delay == 0 and 0 or now + delay
  waits, has_retried = min(waits, due), true
  local missing, is_missing = set_waiting(log, group, WAITING, sequences, attempts, due), {}
  for _, sequence in ipairs(missing) do
    is_missing[sequence] = true
  end
  for _, sequence in ipairs(held and delay > 0 and sequences or {}) do
    if not is_missing[sequence] then
      table.insert(marks, sequence)
      table.insert(marks, count_strikes(held[sequence]) .. ' held ' .. format_integer(due))
    end
  end
  return missing
end

local function save_reason(sequences, reason)
  if reason == '' then
    return remove_fields(reasons, sequences)
  end
  for_each_page(sequences, function(page)
    local args = {}
    for i, sequence in ipairs(page) do
      args[2 * i - 1], args[2 * i] = sequence, reason
    end
    call('HSET', reasons, unpack(args))
  end)
end

-- retry_events makes events wait for the next attempt, or makes them dead letters if there was the last one.
local function retry_events(sequences, attempts, delay, is_held, reason)
  local waiting, waiting_attempts, spent, spent_attempts = {}, {}, {}, {}
  for i, sequence in ipairs(sequences) do
    if max_attempts > 0 and attempts[i] >= max_attempts then
      spent[#spent + 1], spent_attempts[#spent_attempts + 1] = sequence, attempts[i]
    else
      waiting[#waiting + 1], waiting_attempts[#waiting_attempts + 1] = sequence, attempts[i]
    end
  end
  finish_events(spent, spent_attempts, reason)
  local missing = await_retry(waiting, waiting_attempts, delay, is_held and {})
  save_reason(waiting, reason)
  remove_fields(reasons, missing)
end

-- release_events makes events available again, as if they had not been fetched. They keep their strikes.
local function release_events(sequences, attempts, delay, is_held)
  local released, released_attempts, suspected, suspected_attempts = {}, {}, {}, {}
  local found = load_fields(strikes, sequences)
  for i, sequence in ipairs(sequences) do
    local n = count_strikes(found[sequence])
    if n >= SUSPECT_STRIKES then
      suspected[#suspected + 1], suspected_attempts[#suspected + 1] = sequence, attempts[i] - 1
    else
      released[#released + 1], released_attempts[#released + 1] = sequence, attempts[i] - 1
    end
  end
  remove_fields(reasons, await_retry(released, released_attempts, delay, is_held and found))
  if #suspected > 0 then
    set_waiting(log, group, SUSPECT, suspected, suspected_attempts, NEVER)
    local visible = tonumber(call('HGET', state, 'suspects') or NEVER)
    call('HSET', state, 'suspects', min(visible, now + delay))
  end
end

-- continue_events makes events available again without counting the attempt, and replaces their reason.
local function continue_events(sequences, attempts, delay, reason)
  local failed = {}
  for i, attempt in ipairs(attempts) do
    failed[i] = attempt - 1
  end
  local missing = await_retry(sequences, failed, delay)
  save_reason(sequences, reason)
  remove_fields(reasons, missing)
end

local function settle_run(token, first, last, outcome, delay, is_held, reason, afters)
  local acknowledges_in_order = outcome == 'acknowledge' and not may_follow_open(afters)
  if acknowledges_in_order and last > first and acknowledge_untouched(token, first, last) then
    return
  end
  local sequences, attempts, given_up = find_held(tonumber(token), first, last)
  end_given_up(given_up, outcome)
  local holds_all = #sequences == last - first + 1
  if afters ~= '' and not (acknowledges_in_order and holds_all) then
    sequences, attempts = remove_early(sequences, attempts, first, last, afters, outcome == 'acknowledge' or outcome == 'reject')
  end
  if #sequences > 0 then
    call('HDEL', batches, token)
  end
  if outcome == 'release' then
    return release_events(sequences, attempts, delay, is_held)
  end
  remove_fields(strikes, sequences)
  if outcome == 'acknowledge' then
    finish_events(sequences, attempts)
  elseif outcome == 'reject' then
    finish_events(sequences, attempts, reason)
  elseif outcome == 'continue' then
    continue_events(sequences, attempts, delay, reason)
  else
    retry_events(sequences, attempts, delay, is_held, reason)
  end
end

for i = FIRST_RUN, #ARGV, RUN_ARGUMENTS do
  local token, first, last, outcome, delay, held, reason, afters = unpack(ARGV, i, i + RUN_ARGUMENTS - 1)
  settle_run(token, tonumber(first), tonumber(last), outcome, tonumber(delay), held == '1', reason, afters)
end
for_each_page(marks, function(page)
  call('HSET', strikes, unpack(page))
end)
if has_retried and waits > now and has_many_waiting(log, group) then
  waits = 0 -- so that the next fetch parks them
end
if #lost < places then
  call('HSET', state, 'waits', waits, 'floor', find_frontier(log, group, position))
else
  call('HDEL', state, '') -- changes nothing, but fails on a former master, which does not know the leases of the new one
end
lost[#lost + 1] = refused
return lost
