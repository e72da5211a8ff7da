package delivery_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/delivery"
)

// slowMajority behaves like a replica set whose secondaries lag. Its first writes are applied but time out, and reads
// don't see them until a later write has waited long enough.
type slowMajority struct {
	swapper
	timeouts int       // how many more writes time out
	visible  *database // what reads see, or nil if they see everything
}

func (s *slowMajority) Load(ctx context.Context, q *delivery.Query) (delivery.Snapshot, error) {
	if s.visible != nil {
		return s.visible.Load(ctx, q)
	}
	return s.swapper.Load(ctx, q)
}

func (s *slowMajority) Swap(ctx context.Context, w *delivery.Write) error {
	if s.timeouts > 0 {
		s.timeouts--
		s.failsAfter = true
	} else {
		s.visible = nil
	}
	return s.swapper.Swap(ctx, w)
}

// After an empty fetch, a consumer doesn't fetch again until something is due. By then the failed fetch's events must
// be free for any process, or they would wait for their leases to expire.
func TestEmptyFetchReleasesLateLeases(t *testing.T) {
	t.Parallel()
	for name, config := range groups {
		for timeouts := 1; timeouts <= 5; timeouts++ {
			t.Run(fmt.Sprint(name, "/", timeouts), func(t *testing.T) {
				t.Parallel()
				d := newDatabase(config)
				d.appendEvents(0, "abc")
				storage := &slowMajority{swapper: swapper{d}, timeouts: timeouts, visible: &database{state: d.state, now: d.now}}
				p := newProcessOn(d, storage, delivery.Options{LateKeys: true})
				for range timeouts {
					_, _, err := p.fetch(t.Context(), 10)
					if !errors.Is(err, rheo.ErrAmbiguous) {
						t.Fatalf("a fetch that timed out returned %v, want ErrAmbiguous", err)
					}
				}
				own, _, err := p.fetch(t.Context(), 10)
				if err != nil {
					t.Fatal(err)
				}
				others, _, err := newProcess(d, "swapper").fetch(t.Context(), 10)
				if err != nil {
					t.Fatal(err)
				}
				if len(own)+len(others) != 3 {
					t.Errorf("the process got %d events and its peer %d, want 3 in all", len(own), len(others))
				}
			})
		}
	}
}
