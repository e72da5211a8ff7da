package incidents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/store"
)

// The lag view reimplements the rules for a group's five counts in SQL. This file checks that it agrees with
// Group.Info.

// ViewColumns selects a group's counts from the view as a single string.
const ViewColumns = `concat_ws(' ', sum(unfinished), sum(not_reached), sum(ready), sum(in_flight), sum(waiting_for_time), sum(waiting_for_key),
	sum(claimable))`

// viewCase puts a group into some state, in a stream with 400 events.
type viewCase struct {
	name             string
	partitions, keys int
	config           rheo.GroupConfig
	stage            func(*viewCheck)
	claimable        int64 // -1 if it is an estimate
}

func listViewCases() []viewCase {
	byKey := rheo.GroupConfig{Ordering: rheo.OrderingKey}
	return []viewCase{
		{"unordered", 1, 2, rheo.GroupConfig{}, (*viewCheck).failFirst, 399},
		{"by-key", 1, 2, byKey, (*viewCheck).failFirst, -1},
		{"many-keys", 1, 400, byKey, (*viewCheck).releaseAllButFirst, -1},
		{"idle-keys", 1, 40, byKey, (*viewCheck).serveInTurn, -1},
		{"idle-slots", 1, 4, rheo.GroupConfig{MaxPerKey: 5}, (*viewCheck).serveInTurn, -1},
		{"prefetched-keys", 2, 8, byKey, (*viewCheck).reportLoads, -1},
		{"prefetched-slots", 1, 2, rheo.GroupConfig{MaxPerKey: 4}, (*viewCheck).reportLoads, -1},
		{"by-partition", 1, 2, rheo.GroupConfig{Ordering: rheo.OrderingPartition}, (*viewCheck).failFirst, 0},
		{"many-retries", 1, 2, rheo.GroupConfig{}, (*viewCheck).failMany, 90},
		{"rate", 4, 40, rheo.GroupConfig{Rate: rheo.Rate{Events: 90, Per: time.Minute}}, (*viewCheck).failFirst, 2},
		{"free-places", 4, 40, rheo.GroupConfig{MaxConcurrent: 150}, (*viewCheck).leaseOne, 149},
		{"no-place", 4, 40, rheo.GroupConfig{MaxConcurrent: 1, Rate: perSecond(50)}, (*viewCheck).leaseOne, 0},
		{"paused", 1, 2, rheo.GroupConfig{}, func(v *viewCheck) { v.must(v.group.Pause(v.Context(), "repair", time.Time{})) }, 0},
		{"paused-keys", 1, 2, rheo.GroupConfig{}, (*viewCheck).passPausedKeys, 0},
		{"throttled", 1, 2, rheo.GroupConfig{}, func(v *viewCheck) { v.throttle(rheo.ThrottleGroup(time.Hour)) }, 0},
		{"throttled-key", 1, 2, rheo.GroupConfig{}, func(v *viewCheck) { v.throttle(rheo.Throttle(time.Hour)) }, 400},
		{"random", 2, 40, rheo.GroupConfig{}, (*viewCheck).takeRandomSteps, -1},
	}
}

// CheckView compares a view with Group.Info, starting from an empty store. The readView function must return
// [ViewColumns] for the named stream.
func CheckView(t *testing.T, s rheo.Store, readView func(stream string) string) {
	t.Helper()
	client := rheo.New(faultstore.WithLongTimeouts(s), nil)
	for _, c := range listViewCases() {
		v := &viewCheck{T: t, store: s, readView: readView}
		stream, err := client.EnsureStream(t.Context(), c.name, &rheo.StreamConfig{Partitions: c.partitions})
		v.must(err)
		events := make([]rheo.Event, 400)
		for i := range events {
			events[i].Key = fmt.Sprint("customer-", i%c.keys)
		}
		_, err = stream.Append(t.Context(), events...)
		v.must(err)
		c.config.Ordering = cmp.Or(c.config.Ordering, rheo.OrderingNone)
		v.group, err = stream.EnsureGroup(t.Context(), Group, &c.config)
		v.must(err)
		c.stage(v)
		if got := v.compare().Claimable; c.claimable >= 0 && got != c.claimable {
			t.Errorf("%s: %d events are claimable, want %d", c.name, got, c.claimable)
		}
	}
}

type viewCheck struct {
	*testing.T
	store    rheo.Store
	group    *rheo.Group
	readView func(stream string) string
}

func (v *viewCheck) must(err error) {
	if err != nil {
		v.Fatal(err)
	}
}

// compare accepts a match with Group.Info from either before or after it reads the view, because an estimate can change
// over time.
func (v *viewCheck) compare() rheo.GroupInfo {
	format := func(g *rheo.GroupInfo) string {
		return fmt.Sprint(g.Unfinished, g.NotReached, g.Ready, g.InFlight, g.WaitingForTime, g.WaitingForKey, g.Claimable)
	}
	before, err := v.group.Info(v.Context())
	v.must(err)
	got := v.readView(before.Stream)
	after, err := v.group.Info(v.Context())
	v.must(err)
	if got != format(&before) && got != format(&after) {
		v.Errorf("%s: the view has %s, and Info %s", after.Stream, got, format(&after))
	}
	return after
}

func (v *viewCheck) fetchFor(consumer string, events int, lease time.Duration) []*rheo.Delivery {
	request := store.FetchRequest{Stream: v.group.Stream().Name(), Group: Group, Consumer: consumer, Max: events, LeaseDuration: lease}
	deliveries, _, err := v.store.Fetch(v.Context(), request)
	v.must(err)
	return deliveries
}

func (v *viewCheck) fetch(events int) []*rheo.Delivery {
	return v.fetchFor("worker", events, time.Hour)
}

func (v *viewCheck) settle(outcome store.Settlement, deliveries ...*rheo.Delivery) {
	request := store.SettleRequest{Stream: v.group.Stream().Name(), Group: Group}
	for _, d := range deliveries {
		outcome.Lease = d.Lease
		request.Settlements = append(request.Settlements, outcome)
	}
	errs, err := v.store.Settle(v.Context(), request)
	v.must(errors.Join(append(errs, err)...))
}

var (
	retryLater = store.Settlement{Outcome: store.Retry, Reason: "boom", Delay: time.Hour}
	giveBack   = store.Settlement{Outcome: store.Release}
)

func (v *viewCheck) failFirst() {
	deliveries := v.fetch(6)
	v.settle(retryLater, deliveries[0])
	v.settle(giveBack, deliveries[1:]...)
}

func (v *viewCheck) leaseOne() { v.fetch(1) }

func (v *viewCheck) releaseAllButFirst() { v.settle(giveBack, v.fetch(400)[1:]...) }

// serveInTurn moves the whole backlog into per-key queues, and leases fewer events than the keys would allow.
func (v *viewCheck) serveInTurn() {
	request := store.FetchRequest{
		Stream: v.group.Stream().Name(), Group: Group, Consumer: "worker", Max: 5, LeaseDuration: time.Hour,
		Turns: &store.Turns{New: 400, PerKey: store.MaxBatch},
	}
	_, _, err := v.store.Fetch(v.Context(), request)
	v.must(err)
	info := v.compare()
	if info.Claimable < 200 {
		v.Errorf("%s: %d events are claimable, want most of them", info.Stream, info.Claimable)
	}
}

func (v *viewCheck) failMany() {
	v.settle(retryLater, v.fetch(300)...)
	v.fetch(10) // this fetch moves the retries out of the ledger
}

func (v *viewCheck) passPausedKeys() {
	for _, key := range []string{"customer-0", "customer-1"} {
		v.must(v.group.PauseKey(v.Context(), key, "unpaid", time.Time{}))
	}
	_, err := rheo.NewConsumer(v.group, failIf(all, errDown), nil).Drain(v.Context())
	v.must(err)
}

// throttle runs a consumer until its handler has returned wait once.
func (v *viewCheck) throttle(wait error) {
	ctx, stop := context.WithCancel(v.Context())
	defer stop()
	handle := func(context.Context, *rheo.Delivery) error {
		stop()
		return wait
	}
	v.must(rheo.NewConsumer(v.group, handle, &rheo.ConsumerOptions{Concurrency: 1, MaxInFlight: 1}).Run(ctx))
}

// takeRandomSteps exercises every feature of the ledger's encoding: gaps, long runs, shared and expired leases, times
// and strings.
func (v *viewCheck) takeRandomSteps() {
	random := rand.New(rand.NewPCG(1, 2))
	var leased []*rheo.Delivery
	for step := range 40 {
		consumer := fmt.Sprint("Prozeß-", random.IntN(5))
		leased = append(leased, v.fetchFor(consumer, 1+random.IntN(6), time.Duration(1+random.IntN(9))*time.Hour)...)
		if step%4 == 0 {
			v.fetchFor(consumer, 2, time.Microsecond)
		}
		outcomes := []store.Settlement{
			giveBack,
			{Outcome: store.Acknowledge},
			{Outcome: store.Release, Delay: time.Duration(1+random.IntN(9)) * time.Hour},
			{Outcome: store.Retry, Reason: fmt.Sprint("接続できません ", random.IntN(4)), Delay: time.Duration(random.IntN(3)) * time.Hour},
		}
		for range min(2, len(leased)) {
			i := random.IntN(len(leased))
			v.settle(outcomes[random.IntN(len(outcomes))], leased[i])
			leased = slices.Delete(leased, i, i+1)
		}
		if step%4 == 0 {
			v.compare()
		}
	}
}
