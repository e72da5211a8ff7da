-- Reads from Redis what the key rule must know, and writes what it has decided. fetch_keys.lua has the rule itself.
--
-- The pending list cannot be searched by key. So the hash fetch.last_leased has the sequences of the events that were
-- leased last, by key, such as "5 9". It must have each leased event. It can also have finished ones, so an event
-- counts only if it has a row. The format is stored, and configure_group.lua writes it, too.
-- Includes: fetch_state.lua, fetch_progress.lua, fetch_keys.lua, lanes.lua

-- find_first_unparked returns a sequence before which all events are finished or parked.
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

-- find_pending looks up the events in a field of fetch.last_leased. It returns the argument for Keys.set_pending, or
-- nil if none of them blocks the key.
local function find_pending(fetch, key, field)
  local sequences, is_listed = {}, {}
  for text in string.gmatch(field, '%d+') do
    if not is_listed[text] then -- an event that was leased again is there twice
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
    local is_queued = row and (row[OWNER] == BEHIND .. key or row[OWNER] == PARKED) -- list_behind or the lane keeps these in order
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

-- load_keys tells fetch.keys what Redis has of some keys. The list may have false for events without a key.
local function load_keys(fetch, list)
  local keys, first_unparked = fetch.keys, fetch.first_unparked
  for_each_page(Keys.begin_loading(keys, list), function(page)
    if fetch.lanes and fetch.progress.orders_keys then
      for i, score in ipairs(call('ZMSCORE', fetch.lanes.turns, unpack(page))) do -- a sorted set of all lanes
        if score then
          Keys.set_lane(keys, page[i], true)
        end
      end
    end
    if first_unparked <= fetch.progress.old_position then
      for i, field in ipairs(call('HMGET', fetch.last_leased, unpack(page))) do
        local may_block = field and (tonumber(field) or NEVER) >= first_unparked -- several sequences are no number
        local pending = may_block and find_pending(fetch, page[i], field)
        if pending then
          Keys.set_pending(keys, page[i], pending)
        end
      end
    end
  end)
end

-- may_redeliver loads the key of a pending event that is not parked, and returns whether the fetch may lease the event.
local function may_redeliver(fetch, key, sequence)
  load_keys(fetch, {key})
  if Keys.has_lane(fetch.keys, key) then -- the event must come before all parked events of its key
    local head = sequence <= fetch.progress.position and read_lane(fetch.lanes, key, 1)[1]
    if not head or parse_member(fetch.lanes, head) < sequence then
      return false
    end
  end
  return Keys.may_lease(fetch.keys, key, sequence)
end

-- forget_keys checks some random keys of fetch.last_leased, and removes those that nothing blocks.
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

-- save_leased writes the result of Keys.list_leased.
local function save_leased(fetch, fields)
  local MAX_KEYS = 10000 -- with more in fetch.last_leased, stale ones are removed, so that the hash does not grow with the number of keys
  call_in_pages('HSET', fetch.last_leased, fields)
  if #fields > 0 and call('HLEN', fetch.last_leased) > MAX_KEYS then
    forget_keys(fetch, #fields) -- twice as many keys as it may have added, so that the hash can shrink
  end
end

-- save_behind writes the result of Keys.list_behind, if nothing is parked. fetch_due_keys.lua finds these events later.
local function save_behind(fetch, behind)
  for key, events in pairs(behind) do
    set_waiting(fetch.log, fetch.group, BEHIND .. key, events, NEVER, 'FORCE')
    Progress.note_behind(fetch, true)
  end
end
