-- Loads and saves the state behind the key rules in fetch_keys.lua.
--
-- The pending list can't be searched by key, so the hash fetch.last_leased maps each key's digest to its most recently
-- leased sequences, such as "5 9". The hash must include every leased event. It may also include finished events, so a
-- sequence counts only if it is still pending. The format is stored, and configure_group.lua writes it too.
-- Includes: fetch_state.lua, fetch_progress.lua, fetch_keys.lua, lanes.lua

-- find_first_unparked returns a sequence before which every event is either finished or parked, that is, moved to its
-- key's queue (lanes.lua).
local function find_first_unparked(fetch)
  if not fetch.lanes then
    return find_frontier(fetch.log, fetch.group, fetch.progress.position) + 1
  end
  local first = fetch.progress.position + 1
  for _, pair in ipairs(list_owners(fetch.log, fetch.group)) do
    local owner = pair[1]
    if owner ~= PARKED then
      local row = call('XPENDING', fetch.log, fetch.group, '-', '+', 1, owner)[1]
      first = min(first, sequence_of(row[ID]))
    end
  end
  return first
end

-- find_pending looks up the sequences from one field of fetch.last_leased in the pending list. It returns the argument
-- for Keys.set_pending, or nil if none of the events blocks the key.
local function find_pending(fetch, key, field)
  local sequences, is_listed = {}, {}
  for text in string.gmatch(field, '%d+') do
    if not is_listed[text] then -- a redelivered event is listed twice
      is_listed[text] = true
      sequences[#sequences + 1] = tonumber(text)
    end
  end
  local leased, idle, expired = {}, {}, {}
  for i = #sequences, 1, -1 do
    local sequence = sequences[i]
    local rows, listed_at = {}, nil
    if sequence >= fetch.first_unparked then
      rows, listed_at = read_pending(fetch, sequence, sequence, 1)
    end
    local row = rows[1]
    -- Skip events that are queued for their key, because list_behind or lanes.lua already keeps them in order.
    local is_queued = row and (row[OWNER] == BEHIND .. key or row[OWNER] == PARKED)
    if row and not is_queued then
      if is_waiting(row[OWNER]) then
        table.insert(idle, sequence)
      elseif is_due(fetch, row, listed_at) then
        table.insert(idle, sequence)
        expired[sequence] = row
      else
        table.insert(leased, sequence)
        if fetch.progress.orders_keys then -- one lease is enough to block the key
          break
        end
      end
    end
  end
  if #leased == 0 and #idle == 0 then
    return nil
  end
  return {leased = leased, idle = idle, expired = expired}
end

-- load_keys loads the stored state of the listed keys into fetch.keys. In the list, false stands for an event without a
-- key.
local function load_keys(fetch, list)
  local keys, first_unparked = fetch.keys, fetch.first_unparked
  for_each_page(Keys.begin_loading(keys, list), function(page)
    if fetch.lanes and fetch.progress.orders_keys then
      for i, score in ipairs(call('ZMSCORE', fetch.lanes.turns, unpack(page))) do -- only keys with a queue have a score
        if score then
          Keys.set_lane(keys, page[i], true)
        end
      end
    end
    if first_unparked <= fetch.progress.old_position then
      for i, field in ipairs(call('HMGET', fetch.last_leased, unpack(page))) do
        -- A field with several sequences doesn't parse as a number, so it is always looked up.
        local may_block = field and (tonumber(field) or NEVER) >= first_unparked
        local pending = may_block and find_pending(fetch, page[i], field)
        if pending then
          Keys.set_pending(keys, page[i], pending)
        end
      end
    end
  end)
end

-- may_redeliver reports whether the key rule allows leasing a pending, unparked event. It loads the key if necessary.
local function may_redeliver(fetch, key, sequence)
  load_keys(fetch, {key})
  if Keys.has_lane(fetch.keys, key) then -- the event must precede everything in its key's queue
    local head = sequence <= fetch.progress.position and read_lane(fetch.lanes, key, 1)[1]
    if not head or parse_member(fetch.lanes, head) < sequence then
      return false
    end
  end
  return Keys.may_lease(fetch.keys, key, sequence)
end

-- forget_keys samples count random keys from fetch.last_leased, and removes those that no event blocks any more.
local function forget_keys(fetch, count)
  local finished, fields = {}, call('HRANDFIELD', fetch.last_leased, count, 'WITHVALUES')
  for i = 1, #fields, 2 do
    local key, field = fields[i], fields[i + 1]
    if not Keys.has_leased(fetch.keys, key) and not find_pending(fetch, key, field) then
      finished[#finished + 1] = key
    end
  end
  call_in_pages('HDEL', fetch.last_leased, finished)
end

local function save_leased(fetch, fields)
  local MAX_KEYS = 10000 -- above this size, stale keys are evicted so that the hash doesn't grow without bound
  call_in_pages('HSET', fetch.last_leased, fields)
  if #fields > 0 and call('HLEN', fetch.last_leased) > MAX_KEYS then
    forget_keys(fetch, #fields) -- samples twice as many keys as were just written, so that the hash can shrink
  end
end

-- save_behind stores the events that must wait for their key, when the backlog is too small to be indexed. Later
-- fetches find them through list_behind in fetch_due_keys.lua.
local function save_behind(fetch, behind)
  for key, events in pairs(behind) do
    set_waiting(fetch.log, fetch.group, BEHIND .. key, events, NEVER, 'FORCE')
    Progress.note_behind(fetch, true)
  end
end
