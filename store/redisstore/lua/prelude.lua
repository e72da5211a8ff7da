-- The constants and helpers that every script has. loadScript in scripts.go joins this file, the files that a script names in its line "Includes",
-- and the script into one text, so they share their top-level names. Lua allows 200 of those, and the fetch script uses most of them. So put a
-- helper that few scripts need into a file of its own.
--
-- The log of a partition is a Redis stream, and the event with sequence 7 has the entry ID "7-0". Its metadata is a hash with these fields:
--   id                 ID of the stream, which tells it from an earlier one with the same name
--   high               last sequence
--   first              sequence of the first event; missing while that is 1
--   kept               exists while the log has entries before "first" that a trim has kept for a group (trim.lua);
--                      its value is the sequence after which the next trim checks them, or 0
--   fence              how often the stream's settings have changed; missing while that is 0 (fence_trims.lua)
--   latest             latest timestamp
--
-- Its other fields let append.lua find duplicate event IDs. A UUIDv7 above all earlier ones needs no index: a binary search finds it in the log.
-- Other IDs go into an index, which has a sorted set for late batches, and two hashes that are emptied in turn.
--   top                highest UUIDv7 that needed no index
--   stray              no UUIDv7 in the two hashes is higher than this
--   generation, since  which of the two hashes gets new IDs, and since when
--
-- Three rules apply to every script:
--   - Processes of the last release run their own scripts on the same keys, so names of fields and stored formats must not change.
--   - Other clients wait while a script runs, so its work must not grow with a backlog.
--   - Redis does not undo a script that fails, so check first and write afterwards. A server that is out of memory refuses a command that needs
--     memory (HSET, ZADD, XADD) only as the first write of a script. TestOutOfMemory checks which calls still work then.

local call = redis.call
local floor, min, max = math.floor, math.min, math.max

local AT_ONCE = 0              -- a time that has always come
local NEVER = 9007199254740991 -- a time or sequence that never comes. It is 2^53 - 1: up to here, Lua numbers are exact integers
local PAGE = 1000              -- the largest number of entries in one command; unpack fails at 8,000

-- format_integer is needed because tostring rounds large numbers.
local function format_integer(n)
  return string.format('%.0f', n)
end

-- server_time returns the time in ms.
local function server_time()
  local time = call('TIME') -- seconds and µs
  return time[1] * 1000 + floor(time[2] / 1000)
end

-- current_time returns the time of the store's clock and the time of the server, both in ms. They differ only in tests, which
-- pass the store's time in µs. Otherwise test_time is ''.
local function current_time(test_time)
  local server_now = server_time()
  if test_time == '' then
    return server_now, server_now
  end
  return floor(test_time / 1000), server_now
end

-- sequence_of returns the sequence in the ID of an entry, which is "<sequence>-0".
local function sequence_of(id)
  return tonumber(string.sub(id, 1, string.find(id, '-', 1, true) - 1))
end

-- for_each_page splits a list into parts that fit into one command, and calls visit with each of them.
local function for_each_page(list, visit)
  if #list > PAGE then
    for first = 1, #list, PAGE do
      visit({unpack(list, first, min(#list, first + PAGE - 1))})
    end
  elseif #list > 0 then
    visit(list)
  end
end

-- call_in_pages runs a command on a key with any number of arguments. PAGE is even, so pairs of arguments stay together.
local function call_in_pages(command, key, arguments)
  for first = 1, #arguments, PAGE do
    call(command, key, unpack(arguments, first, min(#arguments, first + PAGE - 1)))
  end
end

-- load_fields returns a table with the values of some fields of a hash. It leaves out the fields that do not exist.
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

-- require_master fails on a master that a failover has made a replica, whose data may be stale. It is a write that changes nothing.
local function require_master(hash)
  call('HDEL', hash, '')
end

-- begin_writes is the same write for another purpose: after it, a server that is out of memory accepts the other writes of the script.
local begin_writes = require_master

-- missing_key returns an error that tells Rheo which key is missing. errors.go has the codes.
local function missing_key(code, key)
  return redis.error_reply(code .. ' ' .. key)
end

-- other_id returns the error for a hash that belongs to another stream or group than the caller means; identity.go explains it.
local function other_id(id, key)
  return redis.error_reply('OTHERID ' .. id .. ' ' .. key)
end
