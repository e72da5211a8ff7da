package consumer

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// A testbed lets a test check a single rule that saves time or calls: it has a consumer whose goroutines do not run, so
// the test takes their steps itself, in simulated time. Package consumertest runs whole consumers.

const ms = time.Millisecond

type testbed struct {
	*Consumer
	t     *testing.T
	loop  *fetchLoop
	group *scriptedGroup
}

// scriptedGroup is both the group and the store. Each fetch returns the same report.
type scriptedGroup struct {
	Group // only for the methods that no test calls
	Store // likewise

	capabilities store.Capabilities
	latency      time.Duration
	events       []lease.Lease // for the next fetch
	report       store.FetchReport
	err          error
	request      store.FetchRequest // of the last fetch
	sequence     int64
}

func (g *scriptedGroup) Fetch(_ context.Context, r store.FetchRequest) ([]lease.Lease, store.FetchReport, error) {
	time.Sleep(g.latency)
	g.request = r
	events := g.events
	g.events = nil
	return events, g.report, g.err
}

func (g *scriptedGroup) Capabilities() store.Capabilities            { return g.capabilities }
func (g *scriptedGroup) FindForeign([][]*lease.Lease) []*lease.Lease { return nil }
func (g *scriptedGroup) CountPeers(context.Context) int              { return 1 }
func (g *scriptedGroup) NoteSettled([]*lease.Lease)                  {}
func (g *scriptedGroup) HasWaiters() bool                            { return false }

// withConsumer runs a test with ten handlers and no circuit breaker, in a group with two partitions.
func withConsumer(t *testing.T, config GroupConfig, test func(b *testbed)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		group := &scriptedGroup{report: store.FetchReport{Ordering: config.Ordering}}
		client := NewClient(group, slog.New(slog.DiscardHandler), nil, "")
		client.SimulateProcess()
		options := &Options{Concurrency: 10, MaxInFlight: 1000, IgnoreOutages: true}
		_, c := New(t.Context(), &Config{Client: client, Group: group, Health: NewHealth()}, Handlers{}, options)
		defer c.Stop()
		client.Add(c.Run)
		c.config.Store(&config)
		c.partitionCount = 2
		c.startLimiter(c)
		test(&testbed{Consumer: c, t: t, group: group, loop: c.newFetchLoop(c, nil)})
	})
}

// prepareEvents makes the next fetch return n events of partition 0.
func (b *testbed) prepareEvents(n int) []*lease.Lease {
	b.group.events = make([]lease.Lease, n)
	leases := make([]*lease.Lease, n)
	for i := range leases {
		b.group.sequence++
		leases[i] = &b.group.events[i]
		leases[i].Event.Sequence = b.group.sequence
		leases[i].Event.Attempt = 1
	}
	return leases
}

// giveLeases gives the consumer n leases without a fetch.
func (b *testbed) giveLeases(n int) []*lease.Lease {
	leases := b.prepareEvents(n)
	b.group.events = nil
	b.leases.Add(b.t.Context(), leases, nil)
	return leases
}

// fetch makes the loop fetch, whatever its schedule says.
func (b *testbed) fetch(pace breaker.Pace) {
	b.t.Helper()
	b.loop.schedule.endIdle()
	b.loop.schedule.backoff = waitFor{}
	wait, err := b.loop.fetchIfDue(b.t.Context(), pace)
	if wait != nil || err != nil {
		b.t.Fatalf("no fetch: %+v, %v", wait, err)
	}
}

// measureHandlers makes the consumer believe that an event takes 10 ms.
func (b *testbed) measureHandlers() {
	b.demand.addWorking(1)
	time.Sleep(10 * ms)
	b.demand.noteHandled(1)
	b.demand.addWorking(-1)
}

// notePace makes the consumer believe that fetches take 60 ms, and return this report.
func (b *testbed) notePace(report store.FetchReport) {
	for range 2 { // a single call counts half
		b.pace.NoteFetch(timing.Fetch{Wanted: 20, Leased: 10, Took: 60 * ms}, &report)
	}
}

// contended is a report after which fetches of 60 ms are spaced by 180 ms.
var contended = store.FetchReport{IsShared: true, Others: 12, IsCaughtUp: true}

func countQueued(leases []*lease.Lease) (n int) {
	for _, l := range leases {
		if l.IsQueued() {
			n++
		}
	}
	return n
}

// pass lets simulated time pass.
func (b *testbed) pass(d time.Duration) { time.Sleep(d) }
