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

func TestFetchStateChangesOnlyInItsOwnFile(t *testing.T) {
	t.Parallel()
	owned := map[string]*regexp.Regexp{
		"fetch_batch.lua":    regexp.MustCompile(`\bbatch\.\w+(\[.*\])? = `),
		"fetch_due.lua":      regexp.MustCompile(`\bdecisions\.\w+(\[.*\])? = `),
		"fetch_parking.lua":  regexp.MustCompile(`\bfetch\.(lanes|must_park_more) = `),
		"fetch_progress.lua": regexp.MustCompile(`\bprogress\.(\w+ = |stored)|\bchange_field\(`),
	}
	for _, file := range addWithIncludes(nil, "fetch.lua") {
		for owner, use := range owned {
			found := use.FindString(readLua(file))
			if found != "" && file != owner {
				t.Errorf("%s has %q: call a function of %s, or return the value", file, found, owner)
			}
		}
	}
}
