package memstore

import (
	"testing"

	"github.com/rheo-go/rheo"
)

// A query by key reads only the events that the index names, and the index forgets keys without events.
func TestKeyIndex(t *testing.T) {
	t.Parallel()
	ctx, m := t.Context(), New(nil)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	accounts, err := rheo.New(m, nil).EnsureStream(ctx, "accounts", &rheo.StreamConfig{IndexKeys: true, MaxEvents: 3})
	must(accounts, err)
	must(accounts.Append(ctx, rheo.Event{Key: "old"}, rheo.Event{Key: "erased"}, rheo.Event{}, rheo.Event{Key: "a"}))
	must(accounts.Trim(ctx))
	must(accounts.Erase(ctx, rheo.Filter{Keys: []string{"erased"}}))
	s, err := m.backend.(*memStore).findStream(ctx, "accounts")
	must(s, err)
	if index := s.partitions[0].keys; len(index) != 1 {
		t.Errorf("the index has %v, want only the key a", index)
	}
	s.partitions[0].view().event(3).Key = "a" // only a walk would find it
	if found, err := rheo.Collect(accounts.Query(ctx, rheo.Filter{Keys: []string{"a"}}, nil)); len(found) != 1 || err != nil {
		t.Errorf("the key has %d events, %v; want 1", len(found), err)
	}
}
