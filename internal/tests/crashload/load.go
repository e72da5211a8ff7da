// Package crashload appends and acknowledges events while a test kills a store's servers. It records every write that
// the store confirms, and checks afterwards that they all survived.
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

// The calling test must create this stream and these groups.
const (
	Stream        = "orders"
	FetchedGroup  = "g"        // consumed directly, with Fetch and Settle
	ConsumedGroup = "consumer" // only needed for [Load.StartConsumer]
)

// Lease is short because, when a fetch's reply is lost, its events are stuck until their leases expire.
const Lease = 2 * time.Second

// Load is a set of simulated processes. Each has one goroutine that appends, and one that fetches and acknowledges.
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

type process struct {
	store            rheo.Store
	appends, settles atomic.Int64
}

// Start starts one process per store. The stores must share a database, and the first must still be usable at the end.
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

// StartConsumer runs a consumer for [ConsumedGroup] until the test ends. The consumer must survive every outage.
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

// AllowOutages permits calls to fail from now on, but only with ErrUnavailable or ErrAmbiguous.
func (l *Load) AllowOutages() { l.mayFail.Store(true) }

// Stop stops the processes and waits for their calls in flight.
func (l *Load) Stop() {
	l.isStopped.Store(true)
	l.running.Wait()
}

const pollInterval = 20 * time.Millisecond

// repeatUntilStop sleeps only after an idle step, so that a kill is likely to interrupt a call.
func (l *Load) repeatUntilStop(step func() (hasWorked bool)) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for !l.isStopped.Load() {
		if !step() {
			<-tick.C
		}
	}
}

// appendEvents retries a failed append with the same IDs, so the store has to detect the duplicates.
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

// acknowledgeEvents fetches and acknowledges one batch, and reports whether the store confirmed the call.
func (l *Load) acknowledgeEvents(p *process) bool {
	ctx := l.t.Context()
	fetch := store.FetchRequest{Stream: Stream, Group: FetchedGroup, Consumer: "test", Max: 50, LeaseDuration: Lease}
	deliveries, _, err := p.store.Fetch(ctx, fetch)
	if err == nil && len(deliveries) == 0 {
		// A short lease can expire twice, which marks its event as a suspected poison message that only such a fetch
		// returns.
		fetch.Alone = true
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

func (l *Load) checkOutage(call string, err error) {
	isOutage := errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous)
	if !isOutage || !l.mayFail.Load() {
		l.t.Errorf("%s: %v", call, err)
	}
}
