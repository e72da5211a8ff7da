package pgstore

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file implements Fetch. It only builds the request and turns the reply into deliveries. The server chooses the
// events, starting in sql/functions/rows/lease_in_group.sql.
//
// A fetch is one round trip with two transactions. In the first, lease_in_group locks the group's cursor and leases
// events. In the second, fetched_events finds those events by the claim (fencing token) that all leases of a fetch
// share. This split prevents a slow network or a hung process from keeping the cursor locked.

// fetchRequest is the JSON form of the SQL type fetch_request. An omitted limit becomes null, which means unlimited.
type fetchRequest struct {
	fetchFilter
	StreamID    int64         `json:"stream_id"`
	Claim       int64         `json:"claim"`
	Consumer    string        `json:"consumer"`
	Now         *int64        `json:"now,omitempty"` // only in tests
	MaxEvents   int           `json:"max_events"`
	ForSuspect  bool          `json:"for_suspect"`   // lease only a possible poison message
	IsOpenFirst bool          `json:"is_open_first"` // don't reserve part of the fetch for new events
	Ordering    rheo.Ordering `json:"ordering"`
	MaxPerKey   int           `json:"max_per_key,omitempty"`

	// These come from [store.Turns], when a rate-limited group serves its keys round-robin: how many new events to
	// queue by key, how many events to lease per key, and which keys to skip until when.
	TurnNew    *int             `json:"turn_new,omitempty"`
	TurnPerKey *int             `json:"turn_per_key,omitempty"`
	Closed     map[string]int64 `json:"closed,omitempty"`
}

// fetchAttempt holds one attempt of a fetch, and the server's reply. Each attempt resets everything but the request
// and the time.
type fetchAttempt struct {
	request store.FetchRequest
	config  *groupConfig
	plan    *storeparts.Fetch
	now     time.Time // see readLockTime

	report    store.FetchReport
	hasGroup  bool
	newConfig *string // set if the settings have changed, in which case nothing was leased
	newHash   *int64
	hasStaged bool  // users' transactions have committed events that aren't in the log yet
	leftOver  int64 // roughly how many events remain for other fetches
	leases    int   // how many events the server leased
	leased    leasedEvents
}

// fetch implements [rheo.Store.Fetch], and fills in outcome. The report is valid even after an error.
func (g *group) fetch(ctx context.Context, r store.FetchRequest, outcome *fetchOutcome) ([]*rheo.Delivery, store.FetchReport, error) {
	if err := errors.Join(storeparts.CheckGroupID(r.GroupID, g.identity), g.stream.checkPartitions(r.Partitions)); err != nil {
		return nil, store.FetchReport{}, err
	}
	if err := g.unreturned.Release(ctx, g.settle); err != nil {
		return nil, store.FetchReport{}, err
	}
	r.Max = g.sizes.LimitCount(r)
	r.Partitions = slices.Compact(slices.Sorted(slices.Values(r.Partitions)))
	f := &fetchAttempt{request: r}
	err := g.leaseEvents(ctx, f)
	if err == nil && f.hasStaged {
		err = g.moveStaged(ctx, f)
	}
	hasBacklog := f.leftOver >= backlogEvents
	f.report.Limits = g.config.Load().Limits()
	*outcome = fetchOutcome{left: int(f.leftOver), types: g.config.Load().filter.Types}
	// LeavesNothing makes the consumer wait for a notification, so never set it when notifications are off.
	f.report.LeavesNothing = err == nil && f.hasFound() && f.leavesNothing() && !g.options.WithoutNotify
	if err != nil || len(f.leased.events) == 0 {
		return nil, f.report, err
	}
	f.report.Ordering = string(f.config.Ordering)
	f.report.HasBacklog = hasBacklog
	f.report.IsCaughtUp = !hasBacklog
	g.sizes.Note(f.leased.withinLimit, f.leased.bytes)
	deliveries := f.leased.listDeliveries(f.plan, &f.request)
	g.releaseSurplus(ctx, deliveries[f.leased.withinLimit:]) // the events beyond MaxBytes
	return deliveries[:f.leased.withinLimit], f.report, nil
}

// moveStaged starts moving the events of committed user transactions into the log. If the fetch found nothing, it may
// also wait for them and fetch again.
func (g *group) moveStaged(ctx context.Context, f *fetchAttempt) error {
	s := g.stream
	if f.hasFound() {
		g.wakeMover(s.name)
		return nil
	}
	return s.moveAndRepeat(store.AllowPending(ctx), func() error { return g.leaseEvents(ctx, f) })
}

// backlogEvents is how many events a fetch must leave behind to report a backlog. Fewer are treated as a burst that
// idle processes are about to take. The live loads in bench/fleet depend on this threshold.
const backlogEvents = 200

// hasFound reports whether the attempt has a result that the caller must see, and that another attempt would overwrite:
// leases, skipped events, a possible poison message, new dead letters, or a log that has shrunk after a failover.
func (f *fetchAttempt) hasFound() bool {
	return len(f.leased.events) > 0 || f.report.Skipped > 0 || f.report.SuspectDue || len(f.report.Dead) > 0 || len(f.report.Shortened) > 0
}

// leavesNothing reports whether fetching again now would find nothing. That is unknown with rate limits (Turns),
// because the next request will differ.
func (f *fetchAttempt) leavesNothing() bool {
	return f.leftOver == 0 && !f.report.IsLocked && !f.leased.hasSurplus() && !f.hasStaged && f.request.Turns == nil
}

// leaseEvents fills f in one round trip, and repeats it if the group's settings have changed.
func (g *group) leaseEvents(ctx context.Context, f *fetchAttempt) error {
	for {
		if err := g.readLockTime(ctx, f); err != nil {
			return err
		}
		err := g.fetchPool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
			if f.leases > 0 { // the previous attempt failed after leasing events
				g.noteUnreturned(f.plan, nil)
			}
			*f = fetchAttempt{request: f.request, now: f.now, config: g.config.Load(), leased: leasedEvents{maxBytes: f.request.MaxBytes}}
			f.plan = storeparts.NewFetch(f.request, storeparts.Group{Partitions: g.stream.partitions}, time.Time{})
			g.queueLease(batch, f)
			batch.Queue("COMMIT AND CHAIN") // unlocks the cursor
			g.queueReadLeased(batch, f)
		})
		switch {
		case err != nil:
			if f.leases > 0 || f.plan != nil && errors.Is(err, rheo.ErrAmbiguous) {
				g.noteUnreturned(f.plan, nil)
			}
			return err
		case len(f.leased.events) < f.leases:
			g.leaveHidden(f)
			return nil
		case !f.hasGroup:
			return storeparts.ErrNoGroup
		case f.newConfig == nil:
			return nil
		}
		if err := g.useConfig(*f.newConfig, *f.newHash); err != nil {
			return err
		}
	}
}

func (g *group) queueLease(batch *pgx.Batch, f *fetchAttempt) {
	partitions := f.listUnlocked(f.plan.Order(g.fetches.Add(1)))
	// Read the last known sequences before the call, so that a concurrent fetch can't make the log appear to shrink.
	knownEnds := make([]int64, len(g.ends))
	for _, partition := range partitions {
		knownEnds[partition] = g.ends[partition].Load()
	}
	s := g.stream
	request := encodeJSON(f.newRequest(s.id, g.clock.NowParameter()))
	stagedIn := &s.id
	if g.isMoverPolling(s.name) { // another poller will announce events from transactions, so don't check for them
		stagedIn = nil
	}
	batch.Queue(g.sql("rows/fetch"), g.id, partitions, f.config.hash, request,
		f.request.LeaseDuration.Microseconds(), stagedIn,
	).QueryRow(func(row pgx.Row) error {
		var dead *string // JSON
		var visited []int
		var ends []int64
		report := &f.report
		err := row.Scan(&f.hasGroup, &f.newConfig, &f.newHash, &f.hasStaged, &report.Skipped, &report.Missed, &report.Deleted, &report.KeyWaits,
			&report.SuspectDue, &dead, &f.leftOver, &visited, &ends, &f.leases)
		for i, partition := range visited {
			hasShrunk := g.noteEnd(partition, knownEnds[partition], ends[i])
			if hasShrunk {
				report.Shortened = append(report.Shortened, partition)
			}
		}
		if err != nil || dead == nil {
			return err
		}
		return json.Unmarshal([]byte(*dead), &report.Dead)
	})
}

func (g *group) queueReadLeased(batch *pgx.Batch, f *fetchAttempt) {
	s := g.stream
	var state leaseState
	limit := storeparts.ChooseReplyLimit(f.request.MaxBytes)
	batch.Queue(g.sql("rows/fetched"), s.id, int64(f.plan.Claim()), limit).Query(scanEvents(s.name, func(e *rheo.Event) bool {
		f.leased.add(e, &state)
		return true
	}, &state.attempts, &state.reason, &state.expires, &state.isHeld, &state.isWoken))
}

func (f *fetchAttempt) newRequest(streamID int64, now *int64) fetchRequest {
	r := &f.request
	c := f.config
	request := fetchRequest{
		fetchFilter: c.filter, StreamID: streamID, Claim: int64(f.plan.Claim()), Consumer: r.Consumer, Now: now, MaxEvents: min(r.Max, store.MaxBatch),
		ForSuspect: r.Alone, IsOpenFirst: r.OpenFirst, Ordering: c.Ordering, MaxPerKey: c.MaxPerKey,
	}
	if len(c.where) == 0 { // the request's filter may apply only if the group has none
		request.fetchFilter = translateFilter(storekit.FilterOf(*r, nil))
	}
	if r.Turns == nil {
		return request
	}
	if r.Turns.PerKey == 0 { // only sort new events into their keys' queues
		request.MaxEvents = 0
	}
	if !r.Alone && c.Ordering != rheo.OrderingPartition {
		request.TurnNew = &r.Turns.New
		request.TurnPerKey = &r.Turns.PerKey
		request.Closed = r.Turns.Closed
	}
	return request
}

// leaveHidden handles a fetch that leased more events than it could read. This happens when a lease ends between the
// fetch's two transactions, which can make fetched_events miss the neighbouring leases too. An erasure or replay can end
// it, and so can another fetch if this one has stalled for the whole lease duration. The consumer is told to fetch
// again immediately, and that fetch releases the unread events.
func (g *group) leaveHidden(f *fetchAttempt) {
	if f.config.Ordering == rheo.OrderingKey || f.config.Ordering == rheo.OrderingPartition {
		f.leased = leasedEvents{} // the events that were read could overtake the unread ones
	}
	g.noteUnreturned(f.plan, f.leased.events)
	f.report.Skipped++ // nothing was skipped, but this triggers the next fetch
	f.leftOver += int64(f.leases - len(f.leased.events))
}
