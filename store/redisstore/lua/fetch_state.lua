-- The state of the fetch script, which leases events of one partition (fetch.lua), and the reads that all its phases need.
--
-- The phases get the table "fetch". The fields that read_request fills never change. fetch.lua adds these:
--
--   progress        the group's hash in this partition; see read_progress. fetch_progress.lua writes it back
--   batch           what the fetch has chosen so far; see new_batch
--   keys            which keys are busy. Only the functions of fetch_keys.lua look into it
--   lanes           the index of the parked events, or nil while there are none; see lanes.lua
--   first_unparked  with a key rule: when the fetch began, all earlier events were finished or parked
--
-- The phases change progress and batch, and begin_parking also sets lanes.
-- Declare new state here, with a comment. If you change KEYS or ARGV, change leaseEvents in fetch.go, too.
-- Includes: group_state.lua, pending_rows.lua, key_digest.lua

-- read_selection returns the new events that match the group's filter, or nil. The Go code applies the filter, and passes the result as a selection.
-- The type selection in select.go explains the fields.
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
    after = tonumber(after), through = tonumber(through), last = tonumber(last), beginning = beginning, gaps = gaps,
    fence = tonumber(fence), sequences = sequences,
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
  }
end

-- read_progress returns the bounds of the partition and the group's hash, or nil and an error reply. group_state.lua explains the stored fields.
local function read_progress(fetch)
  local high, first = unpack(call('HMGET', fetch.meta, 'high', 'first'))
  if not high then
    return nil, missing_key('LOSTMETA', fetch.meta)
  end
  local names = {
    'position', 'cursor', 'waits', 'lapses', 'ordered', 'sweep', 'suspects', 'behind', 'paused_until', 'id', 'attempts', 'filter', 'ranks', 'sorted',
    'odd', 'seeks_until', 'limits', 'fence',
  }
  local stored = {}
  for i, value in ipairs(call('HMGET', fetch.state, unpack(names))) do
    stored[names[i]] = value
  end
  if not stored.position then
    return nil, missing_key('LOSTGROUP', fetch.state)
  end
  if stored.id and stored.id ~= fetch.group_id then
    return nil, other_id(stored.id, fetch.state)
  end
  local next_expiry, had_parked = parse_lapses(stored.lapses)
  -- Older versions change a group without updating "filter". They write "attempts" without the +, which shows that the digest may be stale.
  local is_digest_current = string.sub(stored.attempts, 1, 1) == '+' and stored.filter ~= false
  local is_same_filter = stored.filter == fetch.filter_digest
  local orders_keys = stored.ordered == 'key'
  local max_per_key = orders_keys and 1 or tonumber(string.match(stored.ordered, '^max (%d+)$'))
  return {
    -- These stay as they are.
    stored = stored,                    -- the fields as text, or false
    first = tonumber(first or 1),       -- first and last sequence of the partition
    last = tonumber(high),
    old_position = tonumber(stored.position),
    cursor = tonumber(stored.cursor),   -- the highest sequence that the group has had; above the position after a replay
    is_ordered = stored.ordered == '1', -- the whole partition is handled in order
    orders_keys = orders_keys,          -- the events of each key are handled in order
    max_per_key = max_per_key or NEVER, -- the cap on the leases of a key
    -- Without a key rule, the fetch does not read keys. After a cap was removed, events may still wait for theirs.
    has_key_rule = max_per_key ~= nil or stored.behind == '1',
    had_parked = had_parked,            -- events were parked when the fetch began
    fence = tonumber(stored.fence or 0),
    is_filter_confirmed = is_digest_current and is_same_filter,
    -- Another digest means that the process has cached an old filter. The fetch then asks for a selection, and Rheo first reloads the group.
    has_filter = fetch.knows_filter or (is_digest_current and not is_same_filter),

    -- These change.
    position = tonumber(stored.position),                     -- later events are new
    next_retry = tonumber(stored.waits),                      -- no retry is due before this time
    next_expiry = next_expiry,                                -- no lease expires before this time
    next_suspect_report = tonumber(stored.suspects or NEVER), -- NEVER if there are no suspects
    next_cleanup = tonumber(stored.sweep),                    -- when to remove the Redis consumers that are gone
    has_behind = stored.behind == '1',                        -- events may wait for their key without being parked
    changes = {},                                             -- further fields and values to write; see change_field
  }
end

local function change_field(fetch, field, value)
  local changes = fetch.progress.changes
  changes[#changes + 1] = field
  changes[#changes + 1] = value
end

local function new_batch(fetch)
  local only_parks = fetch.round_robin and fetch.round_robin.per_key == 0
  return {
    -- How much more the fetch may lease.
    events_left = only_parks and 0 or fetch.max_events,
    bytes_left = fetch.max_bytes,
    -- What the fetch has decided about pending events.
    redeliveries = {},            -- tables with attempt, sequence and event
    dead = {},                    -- new dead letters: tables with sequence, attempts and reason
    suspected = new_event_list(), -- new suspects
    returned = new_event_list(),  -- events whose expired lease this fetch ends without delivering them
    missing = {},                 -- sequences of events that the log no longer has
    strikes = {},                 -- sequence and strikes of events that have got a strike, as arguments for HSET
    ended_tokens = {},            -- the set of the tokens of the expired leases
    must_park_more = false,       -- the backlog is so large that later fetches must go on parking it
    -- For the reply; store.FetchReport explains them. Here missed does not include deleted.
    skipped = 0, missed = 0, deleted = 0, key_waits = false,
    stale = 0,           -- members of lanes whose event was no longer parked
    parked_so_far = 0,   -- the events that this fetch has parked, if it leaves others for the next fetch to park
    compare_after = nil, -- the position after which Rheo must compare events with the filter
    -- The cache of event_at.
    cached_sequence = nil, cached_event = nil,
  }
end

-- use_room notes that the fetch returns an event. The event that crosses max_bytes is still returned, so that a large one cannot block the group.
local function use_room(batch, event)
  batch.bytes_left = batch.bytes_left - #event
  batch.events_left = batch.bytes_left > 0 and batch.events_left - 1 or 0
end

-- event_at returns the event with a sequence, or nil if the log no longer has it. Callers often ask for the same one twice.
local function event_at(fetch, sequence)
  local batch = fetch.batch
  if sequence ~= batch.cached_sequence then
    local entry = call('XRANGE', fetch.log, sequence, format_integer(sequence) .. '-0')[1]
    batch.cached_sequence = sequence
    batch.cached_event = entry and event_of(entry)
  end
  return batch.cached_event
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
