-- The stored formats of strikes and dead letters. Some scripts also build and match these strings without the helpers
-- below. Package ledger and pgstore have the same rules.
--
-- An event gets a strike when its lease expires, because it may have crashed its process. At SUSPECT_STRIKES it becomes
-- a suspect: a possible poison message, which is only handled in isolation. The group's hash "strikes" maps each such
-- sequence to its count. The same field also marks an event that a circuit breaker deferred ("held"), until the event
-- is next fetched:
--
--   "2"                      two strikes
--   "2 alone"                two strikes, and the event is being handled in isolation
--   "0 held <due time, ms>"  no strikes, and the event is held
--   "0 woken"                the event was held, but its wait was cut short
--   "15"                     GIVEN_UP_STRIKES: an operator gave the event up while it was leased (given_up.lua)
--
-- The formats and constants are stored, so they must not change.

local SUSPECT_STRIKES = 2
local GIVEN_UP_STRIKES = 15         -- more than crashes can cause, so the event is dead-lettered if its lease expires
local GIVEN_UP = 'given up by hand' -- that dead letter's reason; must match ledger.ReasonGivenUp and the SQL
local ALONE = ' alone'

-- count_strikes returns the count in a field of the strikes hash, or 0 if the field is missing.
local function count_strikes(field)
  return tonumber(string.match(field or '0', '^%d+'))
end

-- parse_mark returns a field's mark: 'held' and the due time, 'woken', or nothing. The field may be missing.
local function parse_mark(field)
  local mark, due = string.match(field or '', '^%d+ (%l+) ?(%d*)$')
  if mark == 'held' or mark == 'woken' then
    return mark, tonumber(due)
  end
end

-- add_dead_letters stores a list of {sequence, attempts, reason}. Each becomes the member
-- "sequence:attempts:time:reason" of the sorted set "dead", scored by sequence. deadletters.go parses this format.
local function add_dead_letters(dead, letters, now)
  for_each_page(letters, function(page)
    local args = {}
    for _, letter in ipairs(page) do
      args[#args + 1] = letter.sequence
      args[#args + 1] = table.concat({format_integer(letter.sequence), format_integer(letter.attempts), format_integer(now), letter.reason}, ':')
    end
    call('ZADD', dead, unpack(args))
  end)
end
