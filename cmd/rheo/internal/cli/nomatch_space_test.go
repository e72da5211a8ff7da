package cli

import "testing"

func TestKeyWithStraySpace(t *testing.T) {
	t.Parallel()
	s := newShell(t)
	s.ok("stream", "create", "n")
	s.stdin = `{"customer":"alice"}` + "\n" + `{"customer":"bob "}`
	s.ok("append", "n", "--key", "customer")
	contains(t, s.run("query", "n", "--key", "alice ").stderr, `1 event has the text "alice" at key`)
	contains(t, s.run("query", "n", "--key", "bob").stderr, `--where 'key = "bob "'`)
}
