package consumertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

const (
	wholeGroup = "*" // as a key of keyCalls
	// limitDelay is the promised time within which a pause, a resume or a new rate counts.
	limitDelay = 5 * time.Second
	// suspectDelay is the documented exception to limitDelay, for a suspected poison message.
	suspectDelay = time.Minute
	// slowestHandler is the longest time that a handler of a limitedFleet works.
	slowestHandler = 12 * time.Second
	fleetLease     = 3 * time.Second
	fleetBatchWait = 8 * time.Second
)

var (
	fleetKeys  = []string{"ann", "bob", "cid", "dan", "eve"}
	fleetRates = []rheo.Rate{
		{Events: -1},
		{Events: -1},
		{Events: -1},
		{Events: 1, Per: time.Hour},
		{Events: 1, Per: time.Minute},
		{Events: 10, Per: time.Minute},
		perSecond(1),
		perSecond(10),
		perSecond(100),
		perSecond(1000),
	}
)

// limitedFleet has processes that consume one group, and an operator who changes its limits at random.
type limitedFleet struct {
	*testbed
	random    *rand.Rand // of the operator
	config    rheo.GroupConfig
	isBatched bool
	latency   time.Duration
	processes []*process
	stopping  sync.WaitGroup

	// While isRough is true, some handlers and calls of the store are slow, and some handlers throttle or fail.
	isRough atomic.Bool
	begun   keyCalls

	began        time.Time
	history      []string
	rateSince    time.Time
	pausedSince  map[string]time.Time // by key
	kills        []time.Time
	hasWaitedOut bool // an hour, which only one step of a run may take

	chanceMu sync.Mutex
	chance   *rand.Rand // of handlers and calls
}

func pick[T any](random *rand.Rand, all ...T) T { return all[random.IntN(len(all))] }

func (f *limitedFleet) oneIn(n int) bool {
	f.chanceMu.Lock()
	defer f.chanceMu.Unlock()
	return f.isRough.Load() && f.chance.IntN(n) == 0
}

func (f *limitedFleet) note(format string, args ...any) {
	f.history = append(f.history, fmt.Sprint(time.Since(f.began), " ", fmt.Sprintf(format, args...)))
}

func (f *limitedFleet) passUpTo(most time.Duration) {
	f.pass(time.Duration(f.random.Int64N(int64(most))))
}

// handle begins with all events of a call at once.
func (f *limitedFleet) handle(p *process, batch ...*rheo.Delivery) error {
	select {
	case <-p.ended:
		return errors.New("the process is gone")
	default:
	}
	for _, d := range batch {
		f.must(f.begun.of(finishEvent)(f.t.Context(), d))
	}
	switch {
	case f.oneIn(30):
		f.pass(slowestHandler)
	case f.oneIn(10):
		f.pass(300 * time.Millisecond)
	case f.oneIn(60):
		return rheo.Throttle(40 * time.Second)
	case f.oneIn(300):
		return rheo.ThrottleGroup(20 * time.Second)
	case f.oneIn(50):
		return errors.New("a single failure")
	}
	f.pass(5 * time.Millisecond)
	return nil
}

func (f *limitedFleet) startProcess() *process {
	return f.newProcess(func(p *process) {
		p.store.Inject(faultstore.All(faultstore.Delay(f.latency), faultstore.DelayReply(f.latency)))
		p.store.Inject(faultstore.When(func(*faultstore.Call) bool { return f.oneIn(40) }, faultstore.DelayReply(700*time.Millisecond)))
		options := &rheo.ConsumerOptions{Concurrency: pick(f.random, 1, 3, 10), LeaseDuration: fleetLease}
		if !f.isBatched {
			p.consume("group", func(_ context.Context, d *rheo.Delivery) error { return f.handle(p, d) }, options)
			return
		}
		options.BatchWait = fleetBatchWait
		handler := func(_ context.Context, batch []*rheo.Delivery) error { return f.handle(p, batch...) }
		p.running = append(p.running, f.run(rheo.NewBatchConsumer(groupOf(p.client), handler, options)))
	})
}

// replaceProcess stops or kills a process, and starts another one.
func (f *limitedFleet) replaceProcess(kills bool) {
	i := f.random.IntN(len(f.processes))
	f.note("replace process %d, killed: %t", i, kills)
	if kills {
		f.processes[i].crash()
		f.kills = append(f.kills, time.Now())
	}
	f.stopping.Go(f.processes[i].stop)
	f.processes[i] = f.startProcess()
}

func (f *limitedFleet) countBegun(key string, from, to time.Time) (n int) {
	for _, at := range f.begun.times(key) {
		if !at.Before(from) && at.Before(to) {
			n++
		}
	}
	return n
}

func (f *limitedFleet) pause(key string) {
	f.note("pause %s", key)
	if key == wholeGroup {
		f.must(f.direct.Pause(f.t.Context(), "test", time.Time{}))
	} else {
		f.must(f.direct.PauseKey(f.t.Context(), key, "test", time.Time{}))
	}
	if _, ok := f.pausedSince[key]; !ok {
		f.pausedSince[key] = time.Now()
	}
}

// resume checks the first property: no handler has begun more than 5 seconds after the pause.
func (f *limitedFleet) resume(key string) {
	f.note("resume %s", key)
	if since, ok := f.pausedSince[key]; ok {
		if n := f.countBegun(key, since.Add(limitDelay), time.Now()); n > 0 {
			f.t.Errorf("%d handlers have begun late in the pause of %s at %v", n, key, since.Sub(f.began))
		}
		delete(f.pausedSince, key)
	}
	if key == wholeGroup {
		f.must(f.direct.Resume(f.t.Context()))
	} else {
		f.must(f.direct.ResumeKey(f.t.Context(), key))
	}
}

// checkBursts checks the calls since the present rates began to count.
func (f *limitedFleet) checkBursts() {
	for _, key := range append([]string{wholeGroup}, fleetKeys...) {
		rate := f.rateOf(key)
		if rate.Events > 0 {
			recent := slices.DeleteFunc(f.begun.times(key), func(at time.Time) bool { return at.Before(f.rateSince.Add(limitDelay)) })
			(&keyCalls{all: recent}).expectRate(f.testbed, wholeGroup, rate)
		}
	}
}

func (f *limitedFleet) changeRates() {
	f.checkBursts()
	f.config.Rate = pick(f.random, rheo.Rate{Events: -1}, pick(f.random, fleetRates...))
	f.config.RatePerKey = pick(f.random, fleetRates...)
	f.note("rate %v, per key %v", f.config.Rate, f.config.RatePerKey)
	f.change(f.config)
	f.rateSince = time.Now()
}

func (f *limitedFleet) rateOf(key string) rheo.Rate {
	if key == wholeGroup {
		return f.config.Rate
	}
	return f.config.RatePerKey
}

func gapOf(rate rheo.Rate) time.Duration {
	if rate.Events <= 0 {
		return 0
	}
	return rate.Per / time.Duration(rate.Events)
}

// checkCharges checks the second property: whatever waits for its rate has had the handler calls that it was charged for.
func (f *limitedFleet) checkCharges() {
	const refundTime = 10 * time.Second
	request := store.ReadLimitsRequest{LimitGroup: store.LimitGroup{Stream: "stream", Group: "group"}, Latest: 100}
	records, now, err := f.inner.ReadLimits(f.t.Context(), request)
	f.must(err)
	for _, record := range records {
		var s rates.State
		f.must(json.Unmarshal([]byte(record.Value), &s))
		from, to := s.Start.UTC(), s.Start.UTC().Add(refundTime)
		wasKilled := slices.ContainsFunc(f.kills, func(at time.Time) bool { return !at.Before(from) && at.Before(to) })
		if s.Count == 0 || now.Before(to) || s.IdleAt.UTC().Before(now) || wasKilled {
			continue
		}
		key := s.Key
		if key == "" {
			key = wholeGroup
		}
		if n := f.countBegun(key, from, to); n < s.Count {
			f.t.Errorf("%s was charged for %d events at %v, and %d have begun", key, s.Count, from.Sub(f.began), n)
		}
	}
}

// calmDown returns when all handlers are free, and no event waits for a retry or a lost lease.
func (f *limitedFleet) calmDown() {
	f.isRough.Store(false)
	f.pass(slowestHandler + fleetLease)
}

// findSuspectDue returns until when a suspect that was released with a delay holds up the other events of its key.
// It returns the zero time if there has been no such suspect.
func (f *limitedFleet) findSuspectDue(key string) (due time.Time) {
	if f.config.Ordering != rheo.OrderingKey {
		return time.Time{}
	}
	isSuspect := make(map[string]bool) // by lease ID
	for _, fetch := range f.store.Calls(faultstore.Fetch) {
		for _, d := range fetch.Deliveries {
			if fetch.Alone && d.Key == key {
				isSuspect[d.Lease.ID] = true
			}
		}
	}
	for _, settle := range f.store.Calls(faultstore.Settle) {
		for _, s := range settle.Settlements {
			if isSuspect[s.Lease.ID] && s.Outcome == store.Release && s.Delay == suspectDelay {
				due = settle.At.Add(suspectDelay)
			}
		}
	}
	return due
}

// waitForBegin reports whether an event of the key begins in time. Under a rate of the group, any key may have the turn.
func (f *limitedFleet) waitForBegin(key string, from, deadline time.Time) bool {
	if f.config.Rate.Events > 0 {
		key = wholeGroup
	}
	for f.countBegun(key, from, deadline) == 0 {
		if time.Now().After(deadline) {
			return false
		}
		f.pass(time.Second)
	}
	return true
}

// expectBegin waits until an event of the key begins. Behind a delayed suspect, the time counts from when that is due.
func (f *limitedFleet) expectBegin(property, key string, from, deadline time.Time) {
	if f.isBatched {
		deadline = deadline.Add(fleetBatchWait)
	}
	if time.Until(deadline) > 10*time.Minute {
		if f.hasWaitedOut {
			return
		}
		f.hasWaitedOut = true
	}
	if f.waitForBegin(key, from, deadline) {
		return
	}
	due := f.findSuspectDue(key)
	if due.After(from) {
		deadline = deadline.Add(due.Sub(from))
	}
	if !f.waitForBegin(key, from, deadline) {
		f.t.Errorf("%s: no event of %s has begun from %v to %v", property, key, from.Sub(f.began), deadline.Sub(f.began))
	}
}

// checkResume checks the third property: a resume or a new rate counts within 5 seconds plus one gap, even if processes stop meanwhile.
func (f *limitedFleet) checkResume() {
	f.calmDown()
	key := pick(f.random, fleetKeys...)
	if f.random.IntN(2) == 0 {
		f.resume(wholeGroup)
		f.resume(key)
		f.pause(key)
		f.pause("nobody") // so the group still has limits after the resume
	}
	f.appendFor(2, key) // the consumers meet the key, and close its queue
	f.passUpTo(2 * time.Second)
	if f.random.IntN(2) == 0 {
		f.changeRates()
	}
	f.resume(wholeGroup)
	f.resume(key)
	from := time.Now()
	f.appendFor(1, key)
	deadline := from.Add(limitDelay + max(gapOf(f.config.Rate), gapOf(f.config.RatePerKey)))
	f.passUpTo(1500 * time.Millisecond)
	kills := f.random.IntN(3) == 0
	if kills { // its leases must expire, and it may have used a time of the rate
		deadline = deadline.Add(fleetLease + max(gapOf(f.config.Rate), gapOf(f.config.RatePerKey)))
	}
	f.replaceProcess(kills)
	f.expectBegin("resume", key, from, deadline)
}

// checkAnnounced checks the fourth property: a key that Limits lists gets no event before its time, and gets one then.
func (f *limitedFleet) checkAnnounced() {
	key := pick(f.random, fleetKeys...)
	f.resume(wholeGroup)
	f.resume(key)
	f.appendFor(50, key)
	f.passUpTo(3 * time.Second)
	if f.random.IntN(2) == 0 {
		f.must(f.direct.PauseKey(f.t.Context(), key, "test", time.Now().Add(35*time.Second)))
	}
	f.calmDown()
	f.appendFor(1, key)
	var until time.Time
	for _, limit := range f.limits() {
		if (limit.Key == "" || limit.Key == key) && limit.Until.After(until) {
			until = limit.Until
		}
	}
	if time.Until(until) <= limitDelay || time.Until(until) > 10*time.Minute && f.hasWaitedOut {
		return
	}
	f.note("%s is announced for %v", key, until.Sub(f.began))
	from := time.Now()
	f.hasWaitedOut = f.hasWaitedOut || time.Until(until) > 10*time.Minute
	f.pass(time.Until(until))
	if n := f.countBegun(key, from.Add(limitDelay), until); n > 0 {
		f.t.Errorf("%d events of %s have begun before the announced time %v", n, key, until.Sub(f.began))
	}
	f.expectBegin("announced", key, until, until.Add(limitDelay+gapOf(f.config.Rate)))
}

func (f *limitedFleet) takeStep() {
	f.isRough.Store(true)
	f.appendFor(f.random.IntN(30), pick(f.random, fleetKeys...), pick(f.random, fleetKeys...))
	f.passUpTo(pick(f.random, 100*time.Millisecond, time.Second))
	// With OrderingPartition, a key that waits stops the others.
	keysAreFree := f.config.Ordering != rheo.OrderingPartition
	switch n := f.random.IntN(12); {
	case n < 1:
		f.pause(wholeGroup)
	case n < 3:
		f.pause(pick(f.random, fleetKeys...))
	case n < 4:
		f.resume(pick(f.random, fleetKeys...))
		f.resume("nobody")
		f.resume(wholeGroup)
	case n < 6:
		f.changeRates()
	case n < 9:
		f.replaceProcess(f.random.IntN(4) == 0)
	case n < 11 && keysAreFree:
		f.checkResume()
	case keysAreFree:
		f.checkAnnounced()
	}
	f.passUpTo(pick(f.random, time.Second, 20*time.Second))
	f.checkCharges()
}

// TestLimitProperties checks the four properties of package limiter, and the burst. Several processes with slow calls and slow handlers are
// stopped and killed, while an operator pauses, resumes, and sets rates from one an hour to 1,000 a second.
func TestLimitProperties(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	first, err := strconv.ParseUint(os.Getenv("RHEO_TEST_SEED"), 10, 64)
	if err != nil {
		first = 1
	}
	for seed := first; seed < first+tier.Size[uint64](8, 100); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 0))
			config := rheo.GroupConfig{Ordering: pick(random, allOrderings...), MinRetryDelay: time.Second, MaxRetryDelay: time.Second}
			withConfig(t, pick(random, 1, 3), config, func(b *testbed) {
				f := &limitedFleet{
					testbed: b, random: random, config: config, isBatched: random.IntN(4) == 0,
					latency: pick(random, 250*time.Microsecond, 2*time.Millisecond, 12*time.Millisecond),
					began:   time.Now(), pausedSince: make(map[string]time.Time), chance: rand.New(rand.NewPCG(seed, 1)),
				}
				b.direct = groupOf(rheo.New(b.inner, &rheo.Options{Logger: slog.New(b.logs)})) // each new rate is logged
				f.runSteps(40)
			})
		})
	}
}

func (f *limitedFleet) runSteps(steps int) {
	for range 1 + f.random.IntN(4) {
		f.processes = append(f.processes, f.startProcess())
	}
	for step := 0; step < steps && !f.t.Failed(); step++ {
		f.takeStep()
	}
	f.checkBursts()
	for _, key := range append([]string{wholeGroup}, fleetKeys...) {
		f.resume(key)
	}
	for _, p := range f.processes {
		f.stopping.Go(p.stop)
	}
	f.stopping.Wait()
	if f.t.Failed() {
		f.t.Logf("ordering %q, batches: %t, latency %v, %d processes; the last steps:\n%s",
			f.config.Ordering, f.isBatched, f.latency, len(f.processes), strings.Join(f.history[max(len(f.history)-18, 0):], "\n"))
	}
}

// Consumers that share a rate and no partition cannot do each other's work, so none may keep the rate to itself.
func TestConsumersOfOwnPartitionsShareRate(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withConfig(t, 3, rheo.GroupConfig{Rate: perSecond(10)}, func(b *testbed) {
		b.store.Inject(faultstore.Delay(2 * time.Millisecond))
		var counts [3]atomic.Int64
		var runs []*running
		for partition := range counts {
			b.appendTo(partition, numbered(fmt.Sprint(partition, "-"), 600)...)
			runs = append(runs, b.startAnother(func(context.Context, *rheo.Delivery) error {
				counts[partition].Add(1)
				return nil
			}, &rheo.ConsumerOptions{Partitions: []int{partition}}))
		}
		b.pass(time.Minute)
		for partition, run := range runs {
			run.stop()
			if n := counts[partition].Load(); n < 120 {
				t.Errorf("partition %d has had %d of 600 events", partition, n)
			}
		}
	})
}

// Events wait in a process behind a slow one of their key, also in a group without limits.
func TestPauseReachesPrefetchedEvents(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, key := range []string{wholeGroup, "ann"} {
		withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
			b.appendFor(5, "ann")
			var handled keyCalls
			run := b.start(handled.of(func(context.Context, *rheo.Delivery) error {
				b.pass(time.Minute)
				return nil
			}), nil)
			b.pass(90 * time.Second)
			f := &limitedFleet{testbed: b, pausedSince: make(map[string]time.Time)}
			f.pause(key)
			b.pass(time.Hour)
			handled.expect(b, "ann", 2, 2)
			f.resume(key)
			b.pass(5 * time.Minute)
			b.expectLag(0)
			run.stop()
		})
	}
}
