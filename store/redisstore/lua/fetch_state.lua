-- The request of the fetch script, which leases events of one partition (fetch.lua), and its reads of the log and of
-- the pending list.
--
-- read_request returns the table "fetch", which all phases get. Its fields never change, except for the cache of
-- event_at. State that changes belongs to the file that gives it its meaning, and fetch.lua adds it to the table.
--
-- If you change KEYS or ARGV, change leaseEvents in fetch.go, too.
-- Includes: pending_rows.lua, key_digest.lua

-- read_selection returns the new events that match the group's filter, or nil. select.go makes the selection.
local function read_selection(first_argument)
  if #ARGV < first_argument then
    return nil
  end
  local after, through, last, beginning, gaps, fence = unpack(ARGV, first_argument, first_argument + 5)
  local sequences = {}
  for i = first_argument + 6, #ARGV do
    sequences[#sequences + 1] = tonumber(ARGV[i])
  end
  return {
    after = tonumber(after), through = tonumber(through), -- the range that was compared with the filter
    sequences = sequences,                                -- the events that match
    gaps = gaps,                                          -- the ranges that the log lacks, as "first:last"
    last = tonumber(last), beginning = beginning,         -- the last event that was read, or 0, and its first bytes
    fence = tonumber(fence),                              -- the group's count of changes before the comparison
  }
end

-- read_round_robin returns store.Turns, the request to serve keys round-robin, or nil. formatTurns in fetch.go writes the text.
local function read_round_robin(text)
  if text == '' then
    return nil
  end
  local new_events, per_key = string.match(text, '^(%d+) (%d+)')
  return {
    new_events = tonumber(new_events), -- how many new events to park, so that their keys can be served in turn
    per_key = tonumber(per_key),       -- how many events of a key the fetch may lease; it can be 0
    closed_keys = text,                -- has "digest:time in ms" for each key that a rate limit or a pause blocks until then
  }
end

-- read_request is the only function that knows the order of the arguments.
local function read_request()
  local now, server_now = current_time(ARGV[6])
  return {
    -- Redis keys; keys.go explains them.
    meta = KEYS[1], log = KEYS[2], state = KEYS[3], reasons = KEYS[4], dead = KEYS[5], batches = KEYS[6], strikes = KEYS[7], last_leased = KEYS[8],
    lane_keys = {KEYS[9], KEYS[10], KEYS[11]}, erased = KEYS[12],

    group = ARGV[1],
    consumer = ARGV[2],
    token = tonumber(ARGV[3]),         -- the fencing token of the new leases
    max_events = tonumber(ARGV[4]),
    expires = now + ARGV[5],           -- when the new leases end
    now = now,                         -- ms, by the store's clock
    server_now = server_now,           -- ms, by the server's clock, which differs only in tests
    wants_suspect = ARGV[7] == '1',    -- the fetch asks for one suspect and nothing else
    knows_filter = ARGV[8] == '1',     -- the process knows of a filter
    group_id = ARGV[9],
    filter_digest = ARGV[10],          -- of the stored filter, as the process knows it
    max_bytes = ARGV[11] == '0' and NEVER or tonumber(ARGV[11]),
    prefers_waiting = ARGV[12] == '1', -- reserve no share of the batch for new events
    round_robin = read_round_robin(ARGV[13]),
    selection = read_selection(14),

    cached_sequence = nil, cached_event = nil, -- only for event_at
  }
end

-- event_at returns the event with a sequence, or nil if the log no longer has it. Callers often ask for the same one twice.
local function event_at(fetch, sequence)
  if sequence ~= fetch.cached_sequence then
    local entry = call('XRANGE', fetch.log, sequence, format_integer(sequence) .. '-0')[1]
    fetch.cached_sequence = sequence
    fetch.cached_event = entry and event_of(entry)
  end
  return fetch.cached_event
end

-- key_at returns the digest of an event's key. If the log no longer has the event, it counts as an event without a key.
local function key_at(fetch, sequence)
  return key_of(event_at(fetch, sequence) or '')
end

-- read_pending runs XPENDING. It returns the rows, and the server time at which they were listed, which is_due needs.
local function read_pending(fetch, ...)
  local MAX_DURATION = 50 -- ms; after a slower call the time is too uncertain, so it tries again
  local TRIES = 3         -- so that the script ends on a slow server, too
  local rows, listed_at
  for _ = 1, TRIES do
    local before = server_time()
    rows = call('XPENDING', fetch.log, fetch.group, ...)
    listed_at = server_time()
    if listed_at - before < MAX_DURATION then
      break
    end
  end
  return rows, listed_at
end

-- is_due returns whether the retry of a row was due, or its lease had expired, when the fetch began.
local function is_due(fetch, row, listed_at)
  return due_time_of(row, listed_at) <= fetch.now
end
