-- Recognizes the lease of an event that an operator gave up while its handler was running.
--
-- Such an event must become a dead letter, but has to stay leased until the handler returns. change_waiting.lua
-- therefore gives the lease a different token, so that no process of any release can acknowledge it, and marks the
-- event with GIVEN_UP_STRIKES. renew.lua and settle.lua use is_given_up to recognize the consumer by its old token.
-- Replacement tokens are stored, so the formula must not change.
-- Includes: pending.lua, strikes.lua

-- given_up_token returns the replacement for a token: the next token, wrapping around at the maximum.
local function given_up_token(token)
  local MAX_TOKEN = 2 ^ 33 - 1 -- tokens start at 1; see tokenBits in leases.go
  return token % MAX_TOKEN + 1
end

-- is_given_up reports whether a pending row was given up while it was leased with this token.
local function is_given_up(strikes, row, token)
  return token_of(row) == given_up_token(token) and count_strikes(call('HGET', strikes, sequence_of(row[ID]))) == GIVEN_UP_STRIKES
end
