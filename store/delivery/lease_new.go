package delivery

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// Of the swaps that count on the same version, only one succeeds. So a ledger takes one swap for each round trip, however many processes
// want events: 50 a second if the database is 10 ms away. But the usual fetch needs no decision. If nothing is due and the group looks at neither
// keys nor a filter, it gets the events after the cursor. A database that can do that alone serves any number of fetches in the time of one trip.
//
// Such a lease only adds a run behind all others. So it does not matter to a settlement of earlier events, and a [Leaser] accepts that settlement
// although the version has changed:
//
//	A reads the ledger                    11..20 leased to A
//	the database leases to B              11..20 leased to A, 21..30 leased to B
//	A swaps it for an empty ledger        21..30 leased to B

// Leaser is a [Swapper] whose database can add leases to an encoded ledger; see [ledger.Tail]. It must store the tail of each change
// for which [Write.AllowsLeasing] is true, and follow [Write].Merges.
type Leaser interface {
	// LeasesNew reports whether the database may lease events of the group. It needs no round trip.
	LeasesNew() bool
	// IsNear reports whether another round trip takes less time than a lease by the database. It needs no round trip.
	IsNear() bool
	// LoadAndLease is Load for a fetch. In the same round trip, and before it loads, it may lease new events in the partitions that [Query.InTurn]
	// yields first. It must not pass over events that are due, unless another call has locked their partition, or n.PassesDue is true.
	LoadAndLease(ctx context.Context, q *Query, n *NewEvents) (Snapshot, error)
}

// NewEvents asks a [Leaser] for the events after the cursor.
type NewEvents struct {
	Config   string // lease nothing unless the group has this configuration
	Claim    uint64
	Consumer string
	Duration time.Duration
	Version  int64 // for the ledgers that change
	// PassesDue says that other processes are taking the events that are due.
	PassesDue bool
	// Receive gets the leased events, as in a [ReadRequest].
	Receive func(*rheo.Event) bool

	// The storage sets these fields:
	Leased  []Leased
	Expires time.Time
}

// Leased is a ledger on which the database has leased the events from From to the cursor.
type Leased struct {
	Row
	From int64
}

// takesAllInOrder reports whether a fetch gets new events as they come, without a look at their keys or content.
func (c *config) takesAllInOrder() bool {
	return !c.settings.Ordered && !c.settings.NeedsKeys() && len(c.where) == 0
}

// AllowsLeasing reports whether the database may lease new events on the ledger of a change, while none of its open events is due.
func (w *Write) AllowsLeasing(c *Change) bool {
	return w.expectsLeases && !waiting.IsNeeded(c.Ledger, false, false)
}

// leasesNew reports whether the database may lease events of the group.
func (g *Group) leasesNew() bool {
	c := g.config.Load()
	return g.leaser != nil && c.encoded != "" && c.takesAllInOrder() && g.leaser.LeasesNew()
}

// prefersSwaps reports whether plain swaps serve best. They cost the database less than its own leases and merges, and nobody makes them fail
// while the process is alone. They may need another round trip. In a backlog nobody waits for that, and beside the database it is short.
//
// One fetch that meets nobody proves little: the others may just be busy, and a plain swap would make their next settlement fail.
func (g *Group) prefersSwaps() bool {
	const enoughFetches = 8
	isNear := g.leaser != nil && g.leaser.IsNear()
	return g.fullAlone.Load() >= enoughFetches || isNear && g.foundAlone.Load() >= enoughFetches
}

// noteFetch counts for prefersSwaps.
func (m *memory) noteFetch(found, wanted int) {
	isAlone := !m.isShared.Load()
	if isAlone && found >= wanted {
		m.fullAlone.Add(1)
	} else {
		m.fullAlone.Store(0)
	}
	if !isAlone {
		m.foundAlone.Store(0)
	} else if found > 0 {
		m.foundAlone.Add(1)
	}
}

// mayLeaseNew reports whether the fetch may leave the decision to the database, which knows nothing of the turns of keys.
func (f *fetch) mayLeaseNew(partitions []int) bool {
	if f.hasSibling && !f.isShared.Load() {
		return false // the fetches of one process are faster if they share its cache
	}
	if f.request.Turns != nil || f.prefersSwaps() {
		return false
	}
	return f.leasesNew() && !f.request.Alone && len(partitions) <= MaxDue && !f.hasFilter(f.config.Load())
}

// A fetch whose swap has failed asks the database for new events again, in place of waiting for the lock. It does so maxLostRaces times.
const maxLostRaces = 8

// wantsOnlyDue reports whether a step should leave the new events to the next fetch. Then its write can be merged with the leases that the
// database gives to others meanwhile. Otherwise it would seldom succeed.
func (f *fetch) wantsOnlyDue(q *Query, s *step) bool {
	if !f.isShared.Load() || !f.mayLeaseNew(q.Partitions) || !s.config.takesAllInOrder() {
		return false
	}
	return !slices.ContainsFunc(s.ledgers, func(c *Change) bool {
		return c.Ledger.Due() > s.now.UnixMicro() || waiting.IsNeeded(c.Ledger, false, false) || c.First > c.Ledger.Cursor()+1
	})
}

// loadDue reads the ledgers that have something to fetch. If the database leases new events instead, they are the result of the fetch.
func (f *fetch) loadDue(ctx context.Context, q *Query, began uint64) (Snapshot, error) {
	if !f.mayLeaseNew(q.Partitions) {
		return f.storage.Load(ctx, q)
	}
	config := f.config.Load()
	b := &batch{plan: storekit.NewFetch(f.request, config.settings, time.Time{}), reader: f.storage, limit: f.request.MaxBytes}
	var events []rheo.Event
	bytes := 0
	n := &NewEvents{
		Config: config.encoded, Claim: b.plan.Claim(), Consumer: f.request.Consumer, Duration: f.request.LeaseDuration,
		Version: storekit.RandomVersion(), PassesDue: f.lostRaces > 0,
		Receive: func(e *rheo.Event) bool {
			events = append(events, *e)
			bytes += storekit.EventBytes(e)
			return !b.isFull(bytes)
		},
	}
	due, err := f.leaser.LoadAndLease(ctx, q, n)
	if err != nil || len(n.Leased) == 0 {
		return due, err
	}
	b.plan.SetNow(n.Expires.Add(-n.Duration))
	for _, leased := range n.Leased {
		c, err := f.takeLeased(leased, began)
		if err != nil {
			return due, markAmbiguous(err, true)
		}
		b.claims = append(b.claims, c)
	}
	for i := range events {
		b.receiveEvent(&events[i])
	}
	f.batch = b
	f.report.Ordering = string(config.ordering)
	return due, nil
}

// takeLeased returns the claim that the database has made, and caches its ledger for the settlement.
func (f *fetch) takeLeased(leased Leased, began uint64) (*claim, error) {
	change, err := NewChange(leased.Row)
	if err != nil {
		return nil, err
	}
	c := &claim{
		Change:  &Change{Row: Row{Partition: leased.Partition}}, // without the ledger, which belongs to the cache
		Claimed: ledger.Claimed{Spans: []ledger.Span{{From: leased.From, To: leased.Cursor, Attempt: 1}}},
		before:  leased.From - 1, after: leased.Cursor, frontier: change.Ledger.Frontier(),
	}
	f.checkEnd(&change.Row, began)
	f.noteSharing(c)
	f.cacheLeased(change, began)
	return c, nil
}
