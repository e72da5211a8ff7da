-- A preamble for calls that have more arguments than some managed servers allow. conn_pack.go then packs several
-- length-prefixed arguments into one, so that "a", "", "order" becomes "1:a0:5:order". This code restores KEYS and ARGV
-- in place, and the script that follows sees no difference.
--
-- ARGV: the number of packed values that are keys (these come first); then the packs
--
-- The code is wrapped in a block, because the fetch script has few local names to spare.
do
  local key_count = #KEYS + tonumber(ARGV[1])
  local packs = {}
  for i = 2, #ARGV do
    packs[i - 1] = ARGV[i]
  end
  for i = #ARGV, 1, -1 do
    ARGV[i] = nil
  end
  for _, pack in ipairs(packs) do
    local at = 1
    while at <= #pack do
      local colon = string.find(pack, ':', at, true)
      local length = tonumber(string.sub(pack, at, colon - 1))
      local list = #KEYS < key_count and KEYS or ARGV
      list[#list + 1] = string.sub(pack, colon + 1, colon + length)
      at = colon + length + 1
    end
  end
end
