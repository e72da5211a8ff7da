// Package crashload appends and acknowledges events while a test kills the servers of a store. It remembers what the
// store has confirmed, and checks afterwards that all of that has survived.
package crashload

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// The test creates this stream and these groups.
const (
	Stream        = "orders"
	FetchedGroup  = "g"        // the load calls Fetch and Settle for it
	ConsumedGroup = "consumer" // only for [Load.StartConsumer]
)

// Lease is short, because the events of a fetch whose reply was lost must wait for its end.
const Lease = 2 * time.Second

// Load is some processes at work. Each has a goroutine that appends, and one that fetches and acknowledges.
type Load struct {
	t           *testing.T
	processes   []*process
	hasConsumer bool
	mayFail     atomic.Bool
	isStopped   atomic.Bool
	running     sync.WaitGroup

	mu           sync.Mutex
	appended     map[string]*rheo.Event // by ID
	acknowledged map[string]bool        // by ID
}

// process counts the calls that a store has confirmed.
type process struct {
	store            rheo.Store
	appends, settles atomic.Int64
}

// Start starts a process for each store. The stores share one database, and the first one must work in the end.
func Start(t *testing.T, stores ...rheo.Store) *Load {
	t.Helper()
	tier.NoRerun(t)
	l := &Load{t: t, appended: make(map[string]*rheo.Event), acknowledged: make(map[string]bool)}
	t.Cleanup(l.Stop)
	for _, s := range stores {
		p := &process{store: s}
		l.processes = append(l.processes, p)
		l.running.Go(func() { l.appendEvents(p) })
		l.running.Go(func() { l.repeatUntilStop(func() bool { return l.acknowledgeEvents(p) }) })
	}
	return l
}

// StartConsumer runs a consumer of [ConsumedGroup] until the test ends. It must get over each outage.
func (l *Load) StartConsumer(s rheo.Store) {
	l.hasConsumer = true
	group := rheo.New(s, nil).Stream(Stream).Group(ConsumedGroup)
	handle := func(context.Context, *rheo.Delivery) error { return nil }
	var running sync.WaitGroup
	l.t.Cleanup(running.Wait)
	running.Go(func() {
		if err := rheo.NewConsumer(group, handle, &rheo.ConsumerOptions{Concurrency: 4}).Run(l.t.Context()); err != nil {
			l.t.Errorf("the consumer has stopped: %v", err)
		}
	})
}

// AllowOutages lets calls fail from now on, but only with the errors of an outage.
func (l *Load) AllowOutages() { l.mayFail.Store(true) }

// Stop ends the processes, and waits for their last calls.
func (l *Load) Stop() {
	l.isStopped.Store(true)
	l.running.Wait()
}

const pollInterval = 20 * time.Millisecond

// repeatUntilStop pauses only after a step that has done nothing, so that a kill hits running calls.
func (l *Load) repeatUntilStop(step func() (hasWorked bool)) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for !l.isStopped.Load() {
		if !step() {
			<-tick.C
		}
	}
}

// appendEvents repeats a failed append with the same IDs, so the store must find its duplicates.
func (l *Load) appendEvents(p *process) {
	stream := rheo.New(p.store, nil).Stream(Stream)
	writer := rand.Text()
	l.repeatUntilStop(func() bool {
		events := make([]rheo.Event, 5)
		for i := range events {
			events[i] = rheo.Event{ID: fmt.Sprint(writer, "-", p.appends.Load(), "-", i), Payload: []byte(`{"x": 1}`)}
		}
		stored, err := stream.Append(l.t.Context(), events...)
		if err != nil {
			l.checkOutage("append", err)
			return false
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		for i := range stored {
			l.appended[stored[i].ID] = &stored[i]
		}
		p.appends.Add(1)
		return true
	})
}

// acknowledgeEvents fetches once, and reports whether the store has confirmed a settlement.
func (l *Load) acknowledgeEvents(p *process) bool {
	ctx := l.t.Context()
	fetch := store.FetchRequest{Stream: Stream, Group: FetchedGroup, Consumer: "test", Max: 50, LeaseDuration: Lease}
	deliveries, _, err := p.store.Fetch(ctx, fetch)
	if err == nil && len(deliveries) == 0 {
		fetch.Alone = true // a short lease can expire twice, which makes its event a suspect
		deliveries, _, err = p.store.Fetch(ctx, fetch)
	}
	if err != nil {
		l.checkOutage("fetch", err)
		return false
	}
	if len(deliveries) == 0 {
		return false
	}
	settle := store.SettleRequest{Stream: Stream, Group: FetchedGroup}
	for _, d := range deliveries {
		settle.Settlements = append(settle.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge})
	}
	results, err := p.store.Settle(ctx, settle)
	if err != nil {
		l.checkOutage("settle", err)
		return false
	}
	for i, result := range results {
		l.recordResult(deliveries[i].ID, result)
	}
	p.settles.Add(1)
	return true
}

func (l *Load) recordResult(id string, result error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case errors.Is(result, rheo.ErrStaleLease):
	case result != nil:
		l.t.Errorf("settle %s: %v", id, result)
	case l.acknowledged[id]:
		l.t.Errorf("%s was acknowledged twice", id)
	default:
		l.acknowledged[id] = true
	}
}

// checkOutage fails the test unless an allowed outage can have caused the error.
func (l *Load) checkOutage(call string, err error) {
	isOutage := errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous)
	if !isOutage || !l.mayFail.Load() {
		l.t.Errorf("%s: %v", call, err)
	}
}
