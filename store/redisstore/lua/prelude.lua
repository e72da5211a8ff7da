-- Constants and helpers for every script. loadScript in scripts.go concatenates this file, the files on a script's
-- "Includes" line and the script itself, so they all share their top-level names. Lua allows only 200 such names, and
-- the fetch script uses most of them. If only a few scripts need a helper, put it in a separate file.
--
-- A partition's log is a Redis stream, in which the event with sequence 7 has the entry ID "7-0". The partition's
-- metadata is a hash with these fields:
--   id                 the stream's ID, which distinguishes it from an earlier stream with the same name
--   high               the last sequence
--   first              the first event's sequence; missing while that is 1
--   kept               exists while the log has entries before "first" that a trim retained for a group (trim.lua);
--                      the value is the sequence after which the next trim rechecks them, or 0
--   fence              the number of changes to the stream's settings; missing while that is 0 (fence_trims.lua)
--   latest             the latest timestamp
--
-- The remaining fields serve the detection of duplicate IDs, which append.lua explains:
--   top                the highest UUIDv7 that needed no index entry
--   stray              an upper bound for the UUIDv7s in the ID index and the two window hashes
--   indexed            the sequence up to which the ID index is complete (id_index.lua)
--   generation, since  which of the two window hashes receives new IDs, and since when
--
-- Three rules apply to every script:
--   - An upgrade migrates nothing, so field names and stored formats must not change.
--   - A script blocks all other clients, so its work must not grow with the backlog.
--   - Redis doesn't roll back a failed script, so check first and write afterwards. An out-of-memory server refuses
--     commands that allocate (HSET, ZADD, XADD), but only as a script's first write. TestOutOfMemory checks which calls
--     still work on such a server.

local call = redis.call
local floor, min, max = math.floor, math.min, math.max

local AT_ONCE = 0              -- a time that is always in the past
local NEVER = 9007199254740991 -- a time or sequence that is never reached: 2^53 - 1, the limit of exact integers
local PAGE = 1000              -- the most entries to pass to one command; unpack fails at 8,000

-- format_integer is needed because tostring rounds large numbers.
local function format_integer(n)
  return string.format('%.0f', n)
end

-- server_time returns the time in ms.
local function server_time()
  local time = call('TIME') -- seconds and µs
  return time[1] * 1000 + floor(time[2] / 1000)
end

-- current_time returns the store's time and the server's time, both in ms. They differ only in tests, which pass their
-- own clock's time in µs as test_time. In production, test_time is ''.
local function current_time(test_time)
  local server_now = server_time()
  if test_time == '' then
    return server_now, server_now
  end
  return floor(test_time / 1000), server_now
end

-- sequence_of parses an entry ID of the form "<sequence>-0".
local function sequence_of(id)
  return tonumber(string.sub(id, 1, string.find(id, '-', 1, true) - 1))
end

-- for_each_page calls visit with successive slices of list, each small enough for one command.
local function for_each_page(list, visit)
  if #list > PAGE then
    for first = 1, #list, PAGE do
      visit({unpack(list, first, min(#list, first + PAGE - 1))})
    end
  elseif #list > 0 then
    visit(list)
  end
end

-- call_in_pages runs a command on a key as often as it takes to pass all the arguments. PAGE is even, so pairs of
-- arguments stay together.
local function call_in_pages(command, key, arguments)
  for first = 1, #arguments, PAGE do
    call(command, key, unpack(arguments, first, min(#arguments, first + PAGE - 1)))
  end
end

-- load_fields returns a table of field → value for those of the given hash fields that exist.
local function load_fields(hash, fields)
  local found = {}
  if #fields > 0 and call('EXISTS', hash) == 1 then
    for_each_page(fields, function(page)
      for i, value in ipairs(call('HMGET', hash, unpack(page))) do
        found[page[i]] = value or nil
      end
    end)
  end
  return found
end

local function remove_fields(hash, fields)
  if #fields > 0 and call('EXISTS', hash) == 1 then
    call_in_pages('HDEL', hash, fields)
  end
end

-- require_master fails on a master that a failover has demoted, whose data may be stale. It does so by issuing a write
-- that changes nothing.
local function require_master(hash)
  call('HDEL', hash, '')
end

-- begin_writes issues the same no-op write for a different purpose. An out-of-memory server accepts this write, and
-- then accepts all of the script's later writes too.
local begin_writes = require_master

-- missing_key returns the error reply for a missing Redis key. errors.go lists the codes.
local function missing_key(code, key)
  return redis.error_reply(code .. ' ' .. key)
end

-- other_id returns the error reply for a hash that belongs to a different stream or group with the same name. See
-- identity.go.
local function other_id(id, key)
  return redis.error_reply('OTHERID ' .. id .. ' ' .. key)
end
