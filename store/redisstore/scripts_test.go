package redisstore

import (
	"regexp"
	"testing"
)

// Lua has no private fields, so this test keeps the promise in the header of fetch_keys.lua.
func TestKeyRuleKeepsItsStateToItself(t *testing.T) {
	t.Parallel()
	comments := regexp.MustCompile(`--.*`)
	for _, file := range addWithIncludes(nil, "fetch.lua") {
		forbidden := `\bkeys[.\[]\w+`
		if file == "fetch_keys.lua" {
			forbidden = `\b(fetch|call|redis)\b`
		}
		code := comments.ReplaceAllString(readLua(file), "")
		for _, found := range regexp.MustCompile(forbidden).FindAllString(code, -1) {
			t.Errorf("%s uses %s: pass it as an argument or a result of a function of Keys", file, found)
		}
	}
}
