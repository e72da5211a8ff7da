package cli

import (
	"strings"
	"testing"
)

func TestConditionThatMatchesNothing(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "n")
	s.stdin = `{"customer":"alice","user":"42","n":7}` + "\n" + `{"customer":"bob","user":"7"}`
	s.ok("append", "n", "--key", "customer")
	for want, args := range map[string][]string{
		"1 event has the text \"42\" at payload.user. To select it, write\n  --where 'payload.user = \"42\"'": {"erase", "n", "--where", "payload.user = 42", "--confirm"},

		"1 event has the value 7":             {"query", "n", "--where", `payload.n = "7"`},
		`2 events have the value ["42","7"]`:  {"query", "n", "--where", "payload.user in [42, 7]"},
		"2 events have text at payload.user":  {"query", "n", "--where", "payload.user > 5"},
		`1 event has the text "bob" at key`:   {"query", "n", "--key", "'bob'"},
		"(did you mean customer?)":            {"query", "n", "--where", "payload.custmer = bob"},
		"no event has payload.Customer; the":  {"erase", "n", "--where", "payload.Customer != alice", "--confirm"},
		"has no value in its quotes; for an ": {"erase", "n", "--where", "key = ''", "--confirm"},
	} {
		contains(t, s.run(args...).stderr, want)
	}
	if got := events(t, s.ok("query", "n", "--json", "--where", "payload.customer != 'alice'")); len(got) != 1 || got[0].Key != "bob" {
		t.Errorf("%+v", got)
	}
}

func TestControlCharactersAreEscaped(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "n")
	s.stdin = "{\"note\":\"one\u009b[31m two\u202ethree\"}"
	s.ok("append", "n")
	for _, text := range []string{s.ok("query", "n", "--json"), s.run("append", "n", "--time", "note").stderr} {
		if !strings.Contains(text, `one\u009b[31m two\u202ethree`) {
			t.Errorf("%q", text)
		}
	}
}
