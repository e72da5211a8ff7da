package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

const (
	noLimit   = math.MaxInt
	usualCall = 100 * time.Millisecond
)

// placesFleet has processes of all kinds under one MaxConcurrent, and an operator who disturbs them at random.
type placesFleet struct {
	*testbed
	random   *rand.Rand // of the operator
	ordering rheo.Ordering
	kinds    []string // of which each new process gets one
	latency  time.Duration
	lease    time.Duration
	members  []member
	tasks    sync.WaitGroup
	began    time.Time
	history  []string
	appended int

	longestDelay time.Duration // of the store's calls during an outage
	killedUntil  time.Time     // when the lengthened leases of killed processes expire

	callsMu  sync.Mutex
	chance   *rand.Rand // of handlers and calls of the store
	isRough  bool       // some handlers and calls of the store are slow, or fail
	limit    int
	oldLimit int // still applies until limitDelay after changedAt
	changed  time.Time
	running  map[*process]int
	worked   time.Duration
	handled  map[string]bool  // by ID
	lastOf   map[string]int64 // the highest sequence of each key that a handler has finished
}

type member struct {
	*process
	cancel context.CancelFunc
}

func (f *placesFleet) note(format string, args ...any) {
	f.history = append(f.history, fmt.Sprint(time.Since(f.began), " ", fmt.Sprintf(format, args...)))
}

func (f *placesFleet) withLock(call func()) {
	f.callsMu.Lock()
	defer f.callsMu.Unlock()
	call()
}

func (f *placesFleet) oneIn(n int) (is bool) {
	f.withLock(func() { is = f.isRough && f.chance.IntN(n) == 0 })
	return is
}

// countAllowed returns how many calls may run now. The caller holds the lock.
func (f *placesFleet) countAllowed() int {
	if time.Since(f.changed) < limitDelay {
		return max(f.limit, f.oldLimit)
	}
	return f.limit
}

// beginCall checks the limit. A call that has run while there was none does not count, because a new limit interrupts
// no handler.
func (f *placesFleet) beginCall(p *process) (end func()) {
	f.callsMu.Lock()
	defer f.callsMu.Unlock()
	if f.countAllowed() == noLimit {
		return func() {}
	}
	running := f.running // setLimit replaces it
	running[p]++
	total := 0
	for _, n := range running {
		total += n
	}
	if total > f.countAllowed() && !f.t.Failed() {
		f.t.Errorf("%d calls run at %v, and the limit is %d", total, time.Since(f.began), f.countAllowed())
	}
	return func() { f.withLock(func() { running[p]-- }) }
}

// call is the handler. It goes on in a killed process, which then stands for one that has lost its network.
func (f *placesFleet) call(ctx context.Context, p *process, batch ...*rheo.Delivery) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	defer f.beginCall(p)()
	length := usualCall
	switch {
	case f.oneIn(100):
		length = 2 * f.lease
	case f.oneIn(100): //nolint:gocritic // each call draws anew
		return rheo.Throttle(time.Second)
	case f.oneIn(50):
		return errors.New("a single failure")
	}
	if err := workFor(ctx, length); err != nil {
		return err
	}
	f.callsMu.Lock()
	defer f.callsMu.Unlock()
	f.worked += length
	for _, d := range batch {
		if f.ordering != rheo.OrderingNone && !f.handled[d.ID] && d.Sequence < f.lastOf[d.Key] {
			f.t.Errorf("event %d of %s was first handled after event %d", d.Sequence, d.Key, f.lastOf[d.Key])
		}
		f.handled[d.ID] = true
		f.lastOf[d.Key] = max(f.lastOf[d.Key], d.Sequence)
	}
	return nil
}

func (f *placesFleet) startMember() member {
	ctx, cancel := context.WithCancel(f.t.Context())
	p := f.newProcess(func(*process) {})
	sometimes := func(*faultstore.Call) bool { return f.oneIn(40) }
	p.store.Inject(faultstore.All(faultstore.Delay(f.latency/2), faultstore.DelayReply(f.latency/2)))
	p.store.Inject(faultstore.When(sometimes, faultstore.DelayReply(300*time.Millisecond)))
	p.store.Inject(faultstore.When(sometimes, faultstore.LoseReply(rheo.ErrAmbiguous)), faultstore.Limits)

	group := groupOf(p.client)
	options := &rheo.ConsumerOptions{Concurrency: pick(f.random, 3, 10), LeaseDuration: f.lease}
	handler := func(ctx context.Context, d *rheo.Delivery) error { return f.call(ctx, p, d) }
	kind := pick(f.random, f.kinds...)
	f.tasks.Go(func() {
		var err error
		switch kind {
		case "consumer":
			err = rheo.NewConsumer(group, handler, options).Run(ctx)
		case "batches":
			options.BatchSize = 2
			handleBatch := func(ctx context.Context, batch []*rheo.Delivery) error { return f.call(ctx, p, batch...) }
			err = rheo.NewBatchConsumer(group, handleBatch, options).Run(ctx)
		case "drain":
			for workFor(ctx, time.Second) == nil {
				_, _ = rheo.NewConsumer(group, handler, options).Drain(ctx) // it fails during an outage
			}
		case "receiver":
			receiveWith(ctx, group, handler, options)
		}
		if err != nil {
			f.t.Errorf("a %s has ended: %v", kind, err)
		}
	})
	return member{p, cancel}
}

// receiveWith lets the callers of one receiver do the work of a consumer.
func receiveWith(ctx context.Context, group *rheo.Group, handler rheo.Handler, options *rheo.ConsumerOptions) {
	receiver := rheo.NewReceiver(group, &rheo.ReceiverOptions{LeaseDuration: options.LeaseDuration})
	defer receiver.Close()
	var callers sync.WaitGroup
	for range options.Concurrency {
		callers.Go(func() {
			for {
				got, err := receiver.Receive(ctx, 1)
				if err != nil {
					return
				}
				_ = receiver.Settle(ctx, handler(receiver.Context(ctx, got[0]), got[0]), got[0]) // or it comes again
			}
		})
	}
	callers.Wait()
}

func (f *placesFleet) replaceMember(kills bool) {
	i := f.random.IntN(len(f.members))
	f.note("replace process %d, killed: %t", i, kills)
	if kills {
		f.members[i].crash()
		lengthenedLease := min(6*f.longestDelay, time.Minute) // see LeaseDuration in docs/options.md
		f.killedUntil = time.Now().Add(lengthenedLease)
	}
	f.members[i].cancel()
	f.members[i] = f.startMember()
}

func (f *placesFleet) setLimit(limit int) {
	f.note("limit %d", limit)
	f.withLock(func() {
		f.oldLimit = f.countAllowed()
		f.limit = limit
		f.changed = time.Now()
		if limit == noLimit {
			f.running = make(map[*process]int)
		}
	})
	if limit == noLimit {
		limit = -1
	}
	f.change(rheo.GroupConfig{MaxConcurrent: limit})
}

func (f *placesFleet) addEvents(n int) {
	events := make([]rheo.Event, n)
	for i := range events {
		events[i].Key = fmt.Sprint("customer-", f.random.IntN(60))
	}
	_, err := f.direct.Stream().Append(f.t.Context(), events...)
	f.must(err)
	f.appended += n
}

func (f *placesFleet) takeStep() {
	f.addEvents(1 + f.random.IntN(60))
	f.pass(time.Duration(f.random.Int64N(int64(time.Second))))
	switch f.random.IntN(6) {
	case 0:
		f.setLimit(pick(f.random, 1, 2, 5, 8, noLimit))
	case 1:
		rates := rheo.GroupConfig{Rate: perSecond(pick(f.random, -1, 5, 100)), RatePerKey: perSecond(pick(f.random, -1, 2))}
		f.note("rate %v, per key %v", rates.Rate, rates.RatePerKey)
		f.change(rates)
	case 2, 3:
		f.replaceMember(f.random.IntN(2) == 0)
	default:
		cut := pick(f.random, f.store, pick(f.random, f.members...).store)
		calls := pick(f.random, nil, []faultstore.Op{faultstore.Limits})
		length := pick(f.random, time.Second, f.lease*3/2)
		fault := faultstore.Fail(rheo.ErrUnavailable)
		isSlow := pick(f.random, false, true)
		if isSlow {
			fault = faultstore.Delay(length)
			f.longestDelay = max(f.longestDelay, length)
		}
		f.note("outage of %v, for all: %t, slow: %t, calls: %v", length, cut == f.store, isSlow, calls)
		end := cut.Inject(fault, calls...)
		f.pass(length)
		end()
	}
	f.pass(pick(f.random, time.Second, limitDelay))
}

// checkAllHandled ends the trouble, and waits until nothing is left.
func (f *placesFleet) checkAllHandled() {
	f.withLock(func() { f.isRough = false })
	f.change(rheo.GroupConfig{Rate: perSecond(-1), RatePerKey: perSecond(-1)})
	deadline := time.Now().Add(5 * time.Minute)
	for f.lag() > 0 && time.Now().Before(deadline) {
		f.pass(time.Second)
	}
	f.withLock(func() {
		if len(f.handled) != f.appended {
			f.t.Errorf("%d of %d events were handled", len(f.handled), f.appended)
		}
	})
}

// checkUse checks that a backlog uses nine tenths of a new limit. So nothing is left of the trouble before.
func (f *placesFleet) checkUse() {
	const span = 15 * time.Second
	f.pass(max(2*f.lease, time.Until(f.killedUntil)))
	limit := pick(f.random, 1, 2, 5)
	f.setLimit(limit)
	f.addEvents(2 * limit * int((2*limitDelay+span)/usualCall))
	f.pass(limitDelay)
	f.withLock(func() { f.worked = 0 })
	f.pass(span)
	f.withLock(func() {
		used := f.worked.Seconds() / span.Seconds() / float64(limit)
		if used < 0.9 {
			f.t.Errorf("a backlog uses %.2f of the limit %d", used, limit)
		}
	})
}

func (f *placesFleet) runSteps(processes, steps int) {
	f.setLimit(pick(f.random, 1, 2, 5, 8))
	for range processes {
		f.members = append(f.members, f.startMember())
	}
	for range steps {
		f.takeStep()
	}
	f.checkAllHandled()
	f.checkUse()
	for _, m := range f.members {
		m.cancel()
	}
	f.tasks.Wait()
	if n := f.countLeasedPlaces(); n > 0 {
		f.t.Errorf("%d places are still leased after a graceful shutdown", n)
	}
	if f.t.Failed() {
		f.t.Logf("store %s, ordering %s, %d of %v, latency %v, lease %v:\n%s",
			f.kind, f.ordering, processes, f.kinds, f.latency, f.lease, strings.Join(f.history, "\n"))
	}
}

// TestConcurrencyProperties checks that no more calls run than MaxConcurrent allows, that each event is handled and keys
// stay in order, and that a backlog uses the limit. Processes are stopped, killed and cut off, and the limits change.
func TestConcurrencyProperties(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	first, err := strconv.ParseUint(os.Getenv("RHEO_TEST_SEED"), 10, 64)
	if err != nil {
		first = 1
	}
	kinds := []string{"consumer", "batches", "drain", "receiver"}
	for seed := first; seed < first+tier.Size[uint64](4, 300); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 0))
			config := rheo.GroupConfig{Ordering: pick(random, allOrderings...), MinRetryDelay: time.Second, MaxRetryDelay: time.Second}
			partitions := pick(random, 1, 3)
			if config.Ordering == rheo.OrderingPartition {
				partitions = 16 // more than there are places
			}
			withStore(t, pick(random, likePostgres, plain), partitions, config, func(b *testbed) {
				f := &placesFleet{
					testbed: b, random: random, ordering: config.Ordering, began: time.Now(), isRough: true,
					kinds:   pick(random, kinds, []string{pick(random, kinds...)}),
					latency: pick(random, 200*time.Microsecond, 2*time.Millisecond),
					lease:   pick(random, 3*time.Second, 15*time.Second),
					chance:  rand.New(rand.NewPCG(seed, 1)),
					running: make(map[*process]int), handled: make(map[string]bool), lastOf: make(map[string]int64),
				}
				b.direct = groupOf(rheo.New(b.inner, &rheo.Options{Logger: slog.New(b.logs)})) // each new limit is logged
				f.runSteps(pick(random, 3, 20), 12)
			})
		})
	}
}
