package rheo

import (
	"context"
	"testing"
	"time"

	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// uncalledStore is a store that must not be called.
type uncalledStore struct{ Store }

func (uncalledStore) Capabilities() store.Capabilities { return store.Capabilities{} }

// Without an observer, nothing is allocated for one. This test is not parallel, because AllocsPerRun counts what the whole
// process allocates.
func TestNoObserverCostsNothing(t *testing.T) {
	s := &uncalledStore{}
	c := New(s, nil)
	if c.store != Store(s) {
		t.Error("the store is wrapped, although there is no observer")
	}
	group := c.Stream("stream").Group("group")
	ctx := t.Context()
	_, shared := newRun(ctx, group, newHealth(), 1, 0)
	defer shared.stop()
	shared.config.Store(&GroupConfig{})
	acknowledged := &decision{outcome: store.Acknowledge}
	event := &observe.Event{}
	for name, call := range map[string]func(){
		"a notice":     func() { shared.report.sendNotice(ctx, observe.Started, nil) },
		"a settlement": func() { shared.report.eventSettled(ctx, event, acknowledged, 25) },
		"no loss":      func() { shared.report.leasesLost(ctx, nil) },
	} {
		if n := testing.AllocsPerRun(100, call); n != 0 {
			t.Errorf("%s allocates %v times", name, n)
		}
	}

	r := &consumerRun{run: shared, handler: func(context.Context, *Delivery) error { return nil }, overtime: &overtimeError{time.Hour}}
	w := newWorker(ctx, r)
	l := &heldLease{}
	bare := testing.AllocsPerRun(100, func() {
		_, cancel := context.WithCancelCause(ctx)
		cancel(nil)
	})
	handled := testing.AllocsPerRun(100, func() {
		l.state, l.cancel = queued, nil
		if _, ok := r.handleEvent(w, l); !ok {
			t.Error("the result does not count")
		}
	})
	if handled > bare {
		t.Errorf("a call of a handler allocates %v times, its context alone %v", handled, bare)
	}
}
