package cli

import "testing"

func TestCommandsFindKeptEvents(t *testing.T) {
	t.Parallel()
	onEach(t, func(s *shellOf) {
		t := s.t
		s.ok("stream", "create", "orders")
		s.ok("group", "create", "orders", "billing", "--max-attempts", "1", "--key", "acme", "--ordering", "none")
		contains(t, s.ok("group", "info", "orders", "billing", "--json"), `"operator"`)
		s.stdin = `{"key":"acme","total":1}` + "\n" + `{"key":"acme","total":2}` + "\n" + `{"key":"other"}`
		s.ok("append", "orders", "--key", "key")
		s.ok("consume", "orders", "billing", "--until-empty", "--exec", "exit 1")
		s.ok("stream", "set", "orders", "--max-events", "1")
		s.ok("trim", "orders")

		contains(t, s.run("query", "orders", "--key", "acme").stderr, "leaves out 2 older events", "--kept")
		note := s.run("query", "orders", "--key", "other").stderr
		if note != "" {
			t.Errorf("a complete result has the note %q", note)
		}
		kept := events(t, s.ok("query", "orders", "--kept", "--limit", "1", "--json"))
		exported := events(t, s.ok("export", "orders", "-", "--plain"))
		if len(kept) != 1 || len(exported) != 3 || exported[0].ID != kept[0].ID {
			t.Errorf("kept %+v, exported %+v", kept, exported)
		}
		contains(t, s.run("erase", "orders", "--key", "acme").stderr, "erases 2 events")
		contains(t, s.ok("erase", "orders", "--key", "acme", "--where", "payload.total != 1", "--confirm"), "erased 1 event")
	})
}
