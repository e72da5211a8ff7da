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

// This file implements Fetch for a group in rows. It builds the request, and turns the answer into deliveries. The
// server chooses the events: to change which ones it leases, begin at sql/functions/rows/lease_events.sql.
//
// A fetch is one round trip with two transactions. The function lease_events locks the group's cursor, leases events
// and commits. Then fetched_events returns them, found by the claim that all leases of one fetch share. So a slow
// network, or a process that has stopped, cannot keep the cursor locked.

// fetchRequest is the SQL type fetch_request, as JSON. A field that is left out is null there, which means no limit.
type fetchRequest struct {
	rowsFilter
	StreamID    int64         `json:"stream_id"`
	Claim       int64         `json:"claim"`
	Consumer    string        `json:"consumer"`
	Now         *int64        `json:"now,omitempty"` // only in tests
	MaxEvents   int           `json:"max_events"`
	ForSuspect  bool          `json:"for_suspect"`   // lease only a possible poison message
	IsOpenFirst bool          `json:"is_open_first"` // reserve no share for new events
	Ordering    rheo.Ordering `json:"ordering"`
	MaxPerKey   int           `json:"max_per_key,omitempty"`
	MaxAttempts int           `json:"max_attempts,omitempty"`

	// The fields of [store.Turns], if the fetch serves keys round-robin for rate limits: how many new events to put into the queues of
	// their keys, how many to lease of each key, and until when some keys get nothing.
	TurnNew    *int             `json:"turn_new,omitempty"`
	TurnPerKey *int             `json:"turn_per_key,omitempty"`
	Closed     map[string]int64 `json:"closed,omitempty"`
}

// rowsFetch is one try of a fetch, and what the server has answered. Each try resets all but the request.
type rowsFetch struct {
	request store.FetchRequest
	config  *rowsConfig
	plan    *storekit.Fetch

	report    store.FetchReport
	isInRows  bool    // false if the group is gone, or no longer keeps its progress in rows
	newConfig *string // nil unless the settings have changed; then nothing was leased
	newHash   *int64
	hasStaged bool  // appended events still wait to be moved into the log
	leftOver  int64 // about how many events it has left for others
	leases    int   // how many events it has leased
	leased    leasedEvents
}

// fetch implements [rheo.Store.Fetch]. It fills outcome. The report is valid also with an error.
func (g *rowsGroup) fetch(ctx context.Context, r store.FetchRequest, outcome *fetchOutcome) ([]*rheo.Delivery, store.FetchReport, error) {
	if err := errors.Join(storekit.CheckGroupID(r.GroupID, g.group.identity), g.group.stream.checkPartitions(r.Partitions)); err != nil {
		return nil, store.FetchReport{}, err
	}
	if err := g.unreturned.Release(ctx, g.settle); err != nil {
		return nil, store.FetchReport{}, err
	}
	r.Max = g.sizes.LimitCount(r)
	r.Partitions = slices.Compact(slices.Sorted(slices.Values(r.Partitions)))
	f := &rowsFetch{request: r}
	err := g.leaseEvents(ctx, f)
	if err == nil && f.hasStaged {
		err = g.moveStaged(ctx, f)
	}
	hasBacklog := f.leftOver >= backlogEvents
	f.report.Limits = g.config.Load().Limits()
	*outcome = fetchOutcome{left: int(f.leftOver), types: g.config.Load().filter.Types}
	// Only a notification would tell the consumer to ask again.
	f.report.LeavesNothing = err == nil && f.hasFound() && f.leavesNothing() && !g.options.WithoutNotify
	if err != nil || len(f.leased.events) == 0 {
		return nil, f.report, err
	}
	f.report.Ordering = string(f.config.Ordering)
	f.report.HasBacklog = hasBacklog
	f.report.IsCaughtUp = !hasBacklog
	g.sizes.Note(f.leased.withinLimit, f.leased.bytes)
	deliveries := f.leased.listDeliveries(f.plan, &f.request)
	g.releaseSurplus(ctx, deliveries[f.leased.withinLimit:]) // gives back the events beyond MaxBytes
	return deliveries[:f.leased.withinLimit], f.report, nil
}

// moveStaged has the events that transactions have appended moved into the log. If the fetch has found nothing, it waits for that and fetches again.
func (g *rowsGroup) moveStaged(ctx context.Context, f *rowsFetch) error {
	s := g.group.stream
	if f.hasFound() {
		g.hintMover(s.name)
		return nil
	}
	return s.moveAndRepeat(store.AllowPending(ctx), func() error { return g.leaseEvents(ctx, f) })
}

// backlogEvents is how many events a fetch must leave for that to be a backlog, and not a burst that idle processes are about to take. The live
// loads of bench/fleet need it.
const backlogEvents = 200

// hasFound reports whether the caller must get this result, which another try would overwrite. Besides leases, that is
// events passed without a delivery, a possible poison message, new dead letters, or a log that has become shorter, as after a failover.
func (f *rowsFetch) hasFound() bool {
	return len(f.leased.events) > 0 || f.report.Skipped > 0 || f.report.SuspectDue || len(f.report.Dead) > 0 || len(f.report.Shortened) > 0
}

// leavesNothing reports whether the same request would find nothing now. With rate limits (Turns), the next request differs.
func (f *rowsFetch) leavesNothing() bool {
	return f.leftOver == 0 && !f.leased.hasSurplus() && !f.hasStaged && f.request.Turns == nil
}

// leaseEvents fills f in one round trip, and makes another one if the settings of the group have changed.
func (g *rowsGroup) leaseEvents(ctx context.Context, f *rowsFetch) error {
	for {
		err := g.fetchPool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
			if f.leases > 0 { // the try before has failed after it had leased events
				g.noteUnreturned(f.plan, nil)
			}
			*f = rowsFetch{request: f.request, config: g.config.Load(), leased: leasedEvents{maxBytes: f.request.MaxBytes}}
			f.plan = storekit.NewFetch(f.request, storekit.Group{Partitions: g.group.stream.partitions}, time.Time{})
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
		case !f.isInRows:
			return errSwitched
		case f.newConfig == nil:
			return nil
		}
		if err := g.useConfig(*f.newConfig, *f.newHash); err != nil {
			return err
		}
	}
}

// queueLease queues the call of lease_events, and reads its report into f.
func (g *rowsGroup) queueLease(batch *pgx.Batch, f *rowsFetch) {
	partitions := f.plan.Order(g.fetches.Add(1))
	knownEnds := make([]int64, len(g.ends)) // from before the call, so that a concurrent fetch cannot make the log seem shorter
	for _, partition := range partitions {
		knownEnds[partition] = g.ends[partition].Load()
	}
	s := g.group.stream
	request := encodeJSON(f.newRequest(s.id, g.clock.NowParameter()))
	stagedIn := &s.id
	if g.isMoverPolling(s.name) { // its notice will call a process for staged events
		stagedIn = nil
	}
	batch.Queue(g.sql("rows/fetch"), g.group.id, partitions, f.config.hash, request,
		f.request.LeaseDuration.Microseconds(), stagedIn,
	).QueryRow(func(row pgx.Row) error {
		var dead *string // JSON
		var visited []int
		var ends []int64
		report := &f.report
		err := row.Scan(&f.isInRows, &f.newConfig, &f.newHash, &f.hasStaged, &report.Skipped, &report.Missed, &report.Deleted, &report.KeyWaits,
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

// queueReadLeased queues the call of fetched_events, and reads its events into f.
func (g *rowsGroup) queueReadLeased(batch *pgx.Batch, f *rowsFetch) {
	s := g.group.stream
	var state leaseState
	limit := storeparts.ChooseReplyLimit(f.request.MaxBytes)
	batch.Queue(g.sql("rows/fetched"), s.id, int64(f.plan.Claim()), limit).Query(scanEvents(s.name, func(e *rheo.Event) bool {
		f.leased.add(e, &state)
		return true
	}, &state.attempts, &state.reason, &state.expires, &state.isHeld, &state.isWoken))
}

func (f *rowsFetch) newRequest(streamID int64, now *int64) fetchRequest {
	r := &f.request
	c := f.config
	request := fetchRequest{
		rowsFilter: c.filter, StreamID: streamID, Claim: int64(f.plan.Claim()), Consumer: r.Consumer, Now: now, MaxEvents: min(r.Max, store.MaxBatch),
		ForSuspect: r.Alone, IsOpenFirst: r.OpenFirst, Ordering: c.Ordering, MaxPerKey: c.MaxPerKey, MaxAttempts: max(c.MaxAttempts, 0),
	}
	if len(c.where) == 0 { // the group has no filter of its own, so that of the request may count
		request.rowsFilter = translateFilter(storekit.FilterOf(*r, nil))
	}
	if r.Turns == nil {
		return request
	}
	if r.Turns.PerKey == 0 { // the fetch only puts new events into the queues of their keys
		request.MaxEvents = 0
	}
	if !r.Alone && c.Ordering != rheo.OrderingPartition {
		request.TurnNew = &r.Turns.New
		request.TurnPerKey = &r.Turns.PerKey
		request.Closed = r.Turns.Closed
	}
	return request
}

// leaveHidden leaves the events that a fetch has leased but not read to the next fetch, and asks for that at once. In
// an ordered group, it also leaves those that were read. Events are hidden if an erasure or a replay ends a lease
// between the two transactions of the fetch: fetched_events can then miss the whole run of that lease.
func (g *rowsGroup) leaveHidden(f *rowsFetch) {
	if f.config.Ordering == rheo.OrderingKey || f.config.Ordering == rheo.OrderingPartition {
		f.leased = leasedEvents{} // they could overtake that run
	}
	g.noteUnreturned(f.plan, f.leased.events)
	f.report.Skipped++ // nothing was skipped, but this makes the consumer fetch again at once
	f.leftOver += int64(f.leases - len(f.leased.events))
}
