-- Parses the fetch script's request, and has its helpers for reading the log and the pending list.
--
-- read_request returns the table "fetch", which every phase receives. Its fields are read-only, apart from the cache of
-- event_at. Mutable state belongs to the file that defines it, and fetch.lua attaches it to the table.
--
-- KEYS and ARGV must match leaseEvents in fetch.go.
-- Includes: pending_rows.lua, key_digest.lua

-- read_selection returns the result of applying the group's filter (see fetch_selected.lua), or nil if the caller
-- passed none.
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
    after = tonumber(after), through = tonumber(through),
    sequences = sequences,
    gaps = gaps,
    last = tonumber(last), beginning = beginning,
    fence = tonumber(fence),
  }
end

-- read_round_robin parses store.Turns, the request to serve keys round-robin, as formatTurns in fetch.go writes it.
local function read_round_robin(text)
  if text == '' then
    return nil
  end
  local new_events, per_key = string.match(text, '^(%d+) (%d+)')
  return {
    new_events = tonumber(new_events), -- how many new events to add to their keys' queues
    per_key = tonumber(per_key),       -- how many events the fetch may lease per key; may be 0
    closed_keys = text,                -- contains "digest:ms" for each key that is rate-limited or paused until then
  }
end

local function read_request()
  local now, server_now = current_time(ARGV[6])
  return {
    -- See keys.go for the Redis keys.
    meta = KEYS[1], log = KEYS[2], state = KEYS[3], reasons = KEYS[4], dead = KEYS[5], batches = KEYS[6], strikes = KEYS[7], last_leased = KEYS[8],
    lane_keys = {KEYS[9], KEYS[10], KEYS[11]}, erased = KEYS[12],

    group = ARGV[1],
    consumer = ARGV[2],
    token = tonumber(ARGV[3]),         -- the fencing token for the new leases
    max_events = tonumber(ARGV[4]),
    expires = now + ARGV[5],           -- when the new leases expire
    now = now,                         -- ms, by the store's clock
    server_now = server_now,           -- ms, by the server's clock, which differs only in tests
    wants_suspect = ARGV[7] == '1',    -- lease one suspect (possible poison message) and nothing else
    knows_filter = ARGV[8] == '1',     -- the caller's copy of the group has a filter
    group_id = ARGV[9],
    filter_digest = ARGV[10],          -- the digest of the caller's copy of the filter
    max_bytes = ARGV[11] == '0' and NEVER or tonumber(ARGV[11]),
    prefers_waiting = ARGV[12] == '1', -- don't reserve part of the batch for new events
    round_robin = read_round_robin(ARGV[13]),
    selection = read_selection(14),

    cached_sequence = nil, cached_event = nil, -- private to event_at
  }
end

-- event_at returns the event at a sequence, or nil if it is no longer in the log. The last result is cached, because
-- callers often ask for the same event twice.
local function event_at(fetch, sequence)
  if sequence ~= fetch.cached_sequence then
    local entry = call('XRANGE', fetch.log, sequence, format_integer(sequence) .. '-0')[1]
    fetch.cached_sequence = sequence
    fetch.cached_event = entry and event_of(entry)
  end
  return fetch.cached_event
end

-- key_at returns the digest of an event's key, or nil if the event has no key or is no longer in the log.
local function key_at(fetch, sequence)
  return key_of(event_at(fetch, sequence) or '')
end

-- read_pending runs XPENDING, and returns the rows and the server time of the listing, which is_due needs.
local function read_pending(fetch, ...)
  local MAX_DURATION = 50 -- ms; a slower call makes the listing time too uncertain, so it is repeated
  local TRIES = 3         -- bounded, so that the script finishes even on a slow server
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

-- is_due reports whether a row's retry was due, or its lease had expired, when the fetch started.
local function is_due(fetch, row, listed_at)
  return due_time_of(row, listed_at) <= fetch.now
end
