package consumertest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// slowService takes long for the events whose ID begins with "slow", and then returns err.
type slowService struct {
	takes time.Duration
	err   error

	mu                   sync.Mutex
	running, most, ended int // slow calls
	quick                int
	longestWait          time.Duration // of the other events
}

func (s *slowService) handle(ctx context.Context, d *rheo.Delivery) error {
	if !strings.HasPrefix(d.ID, "slow") {
		passTime(100 * time.Millisecond)
		s.withLock(func() {
			s.quick++
			s.longestWait = max(s.longestWait, time.Since(d.Timestamp))
		})
		return nil
	}
	s.withLock(func() {
		s.running++
		s.most = max(s.most, s.running)
	})
	defer s.withLock(func() {
		s.running--
		s.ended++
	})
	select {
	case <-time.After(s.takes):
		return s.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *slowService) withLock(use func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	use()
}

func (s *slowService) resetCounts() {
	s.withLock(func() {
		s.most = s.running
		s.ended = 0
		s.quick = 0
	})
}

// startAfterQuickCall starts a consumer that knows how long a usual call takes.
func (b *testbed) startAfterQuickCall(s *slowService, options *rheo.ConsumerOptions) *running {
	run := b.start(s.handle, options)
	b.appendEach("first", 1, withKeys("first", 1))
	b.pass(2 * time.Second)
	return run
}

// startWarmProcesses starts several such consumers.
func (b *testbed) startWarmProcesses(processes, concurrency int, s *slowService) (stop func()) {
	stop = b.startProcesses(processes, s.handle, &rheo.ConsumerOptions{Concurrency: concurrency})
	for i := range 10 {
		b.appendEach(fmt.Sprint("first", i, "-"), processes*concurrency, withKeys("up", 100))
		b.pass(time.Second)
	}
	return stop
}

// The slow calls would need 30 handlers or more, and there are ten.
func TestSlowCallsLeaveHandlers(t *testing.T) {
	tier.Ordinary(t)
	ofType := func(i int) rheo.Event { return rheo.Event{Key: fmt.Sprint(i), Type: "export"} }
	for name, test := range map[string]struct {
		service *slowService
		event   func(int) rheo.Event
		hold    rheo.HoldKind
	}{
		"keys time out":      {&slowService{takes: 30 * time.Second, err: errHandler}, withKeys("down", 3), rheo.HoldKey},
		"keys succeed late":  {&slowService{takes: 30 * time.Second}, withKeys("down", 3), rheo.HoldKey},
		"keys never return":  {&slowService{takes: time.Hour}, withKeys("down", 3), rheo.HoldKey},
		"type times out":     {&slowService{takes: 30 * time.Second, err: errHandler}, ofType, rheo.HoldType},
		"type succeeds late": {&slowService{takes: 30 * time.Second}, ofType, rheo.HoldType},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, func(b *testbed) {
				const seconds = 120
				s := test.service
				run := b.startAfterQuickCall(s, nil)
				if test.hold == rheo.HoldType { // the type used to be quick
					b.appendEach("usual", 20, ofType)
					b.pass(time.Second)
					s.resetCounts()
				}
				for i := range seconds {
					b.appendEach(fmt.Sprint("slow", i, "-"), 1, func(int) rheo.Event { return test.event(i) })
					b.appendEach(fmt.Sprint("quick", i, "-"), 1, withKeys("up", 1))
					b.pass(time.Second)
				}
				holds := b.info().Holds
				run.stop()
				if s.quick < seconds || s.longestWait > 2*time.Second {
					t.Errorf("%d healthy events were handled, and have waited for up to %v", s.quick, s.longestWait)
				}
				if len(holds) == 0 || holds[0].Kind != test.hold || holds[0].Slow != (s.err == nil) {
					t.Errorf("holds: %+v", holds)
				}
			})
		})
	}
}

// The reserve beside a slow key is a tenth of the handlers, rounded down.
func TestSlowWorkGetsNineTenths(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, test := range []struct{ processes, concurrency, maxConcurrent, want int }{
		{1, 1, 0, 1},
		{1, 2, 0, 2},
		{1, 9, 0, 9},
		{1, 10, 0, 9},
		{1, 25, 0, 23},
		{1, 10, 3, 3},
		{1, 20, 15, 14},
		{2, 10, 4, 4},
	} {
		for _, takes := range []time.Duration{3 * time.Second, 12 * time.Second} {
			withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: test.maxConcurrent}, func(b *testbed) {
				const rounds = 6
				s := &slowService{takes: takes}
				defer b.startWarmProcesses(test.processes, test.concurrency, s)()
				b.appendEach("slow", 3*rounds*test.want, withKeys("large", 1))
				b.pass(3*takes + takes/2)
				s.resetCounts()
				b.pass(rounds * takes)
				s.withLock(func() {
					idleRounds := test.processes - 1 // a slot is idle while it changes hands
					if s.most != test.want || s.ended < (rounds-idleRounds)*test.want {
						t.Errorf("%+v, calls of %v: %d at once and %d in all", test, takes, s.most, s.ended)
					}
				})
			})
		}
	}
}

// Below ten handlers there is no reserve, but a healthy event gets the next handler that becomes free.
func TestHealthyEventsOvertakeSlowKey(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		s := &slowService{takes: 3 * time.Second}
		run := b.startAfterQuickCall(s, &rheo.ConsumerOptions{Concurrency: 2})
		b.appendEach("slow", 100, withKeys("large", 1))
		s.resetCounts()
		for i := range 10 {
			b.pass(4100 * time.Millisecond)
			b.appendEach(fmt.Sprint("quick", i, "-"), 1, withKeys("up", 1))
		}
		b.pass(4 * time.Second)
		run.stop()
		if s.quick != 10 || s.longestWait > s.takes+time.Second {
			t.Errorf("%d healthy events were handled, and have waited for up to %v", s.quick, s.longestWait)
		}
	})
}

// A slow key's backlog is deferred so that the consumer can reach other keys, but not over and over.
func TestSlowBacklogIsSeldomDeferred(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		const rounds, takes = 100, 2 * time.Second
		const backlog = 9 * rounds
		s := &slowService{takes: takes}
		run := b.startAfterQuickCall(s, nil)
		// The breaker first has to know how long the key's calls take. Until then its delays are random, and each event is
		// deferred once more.
		b.appendEach("slow-first", 5, withKeys("large", 1))
		b.pass(takes + takes/2)
		s.resetCounts()
		b.appendEach("slow", backlog, withKeys("large", 1))
		b.pass((rounds + 5) * takes)
		run.stop()
		if n := b.countDeferrals(); s.ended != backlog || n > backlog*3/2 {
			t.Errorf("%d calls and %d deferrals", s.ended, n)
		}
	})
}

func (b *testbed) countDeferrals() (n int) {
	for _, call := range b.store.Calls(faultstore.Settle) {
		for _, s := range call.Settlements {
			if s.Held {
				n++
			}
		}
	}
	return n
}

func TestLongJobsAreNotSlow(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.appendEach("job", 60, withKeys("customer", 3))
		run := b.start(func(_ context.Context, d *rheo.Delivery) error {
			passTime(time.Duration(1+d.Sequence%2*11) * time.Minute)
			return nil
		}, nil)
		b.pass(45 * time.Minute)
		run.stop()
		b.expectLag(0)
		if n := b.countDeferrals(); n > 0 {
			t.Errorf("%d events were deferred", n)
		}
	})
}

func TestHangingKeyCostsABacklogLittle(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		s := &slowService{takes: 5 * time.Second, err: errHandler}
		run := b.startAfterQuickCall(s, nil)
		b.appendEach("slow", 300, withKeys("down", 1))
		b.pass(20 * time.Second)
		b.appendEach("quick", 4500, withKeys("up", 100))
		b.pass(10 * time.Second)
		s.resetCounts()
		b.pass(30 * time.Second)
		run.stop()
		if s.quick < 2750 || s.ended == 0 {
			t.Errorf("%d of 3000 possible healthy calls, and %d probes", s.quick, s.ended)
		}
	})
}

// Probes and healthy events share a RateLimit, and neither starves.
func TestProbesKeepRateLimit(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		s := &slowService{takes: 2 * time.Second}
		run := b.startAfterQuickCall(s, &rheo.ConsumerOptions{RateLimit: 1})
		b.appendEach("slow", 200, withKeys("large", 1))
		b.appendEach("quick", 10, withKeys("up", 10))
		s.resetCounts()
		b.pass(time.Minute)
		run.stop()
		if s.quick != 10 || s.ended < 35 || s.quick+s.ended > 61 {
			t.Errorf("%d quick and %d slow calls in a minute", s.quick, s.ended)
		}
	})
}

// Only the failures that open the circuit can make dead letters, however often the process is restarted.
func TestOutageSparesLastAttempt(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, attempts := range []int{1, 3} {
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: attempts}, func(b *testbed) {
			b.appendEach("bad", 60, withKeys("down", 60))
			var dead []int64
			for range 3 {
				_, run := b.startCustomers()
				b.pass(4 * time.Minute)
				run.stop()
				dead = append(dead, b.info().DeadLetters)
				b.pass(5 * time.Minute)
			}
			if dead[0] >= 20 || dead[2] != dead[0] {
				t.Errorf("%d attempts: dead letters after each run: %v", attempts, dead)
			}
		})
	}
}

// The failures that open the circuit have a retry that is far away. They recover with the deferred events all the same.
func TestRecoveryWithLongRetryDelays(t *testing.T) {
	t.Parallel()
	withConfig(t, 2, rheo.GroupConfig{MinRetryDelay: time.Hour}, func(b *testbed) {
		b.appendEach("bad", 50, withKeys("down", 50))
		c, run := b.startCustomers()
		b.pass(time.Minute)
		c.isDown.Store(false)
		b.pass(time.Minute)
		run.stop()
		b.expectLag(0)
	})
}

// After the restart, no process sees enough failures to open a circuit.
func TestRecoveryAfterRestartOfManyProcesses(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MinRetryDelay: time.Hour}, func(b *testbed) {
		b.appendEach("bad", 25, withKeys("down", 25))
		c, run := b.startCustomers()
		b.pass(time.Minute)
		run.stop()
		b.pass(time.Minute)
		runs := make([]*running, 5)
		for i := range runs {
			runs[i] = b.startAnother(c.handle, &rheo.ConsumerOptions{Concurrency: 5, MaxInFlight: 5})
		}
		b.pass(time.Minute)
		c.isDown.Store(false)
		b.pass(2 * time.Minute)
		stopAll(runs)
		b.expectLag(0)
	})
}

func TestSingleSlowFailureKeepsItsBackoff(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MinRetryDelay: time.Minute, MaxAttempts: 4}, func(b *testbed) {
		s := &slowService{takes: 5 * time.Second, err: errHandler}
		b.appendEach("slow", 1, withKeys("down", 1))
		run := b.start(s.handle, nil)
		b.pass(8 * time.Minute)
		run.stop()
		if dead := b.info().DeadLetters; s.ended != 4 || dead != 1 {
			t.Errorf("%d calls and %d dead letters", s.ended, dead)
		}
	})
}

// A large key stays down. Its events are seldom fetched, and do not hide the recovery of a small key.
func TestSmallKeyRecoversBesideLargeBacklog(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		const backlog = 3000
		var hasRecovered atomic.Bool
		run := b.start(func(_ context.Context, d *rheo.Delivery) error {
			passTime(10 * time.Millisecond)
			if d.Key == "large0" || d.Key == "small0" && !hasRecovered.Load() {
				return errHandler
			}
			return nil
		}, nil)
		b.appendEach("large", backlog, withKeys("large", 1))
		b.appendEach("good", 1, withKeys("up", 1))
		b.pass(30 * time.Second)
		b.appendEach("small", 4, withKeys("small", 1))
		b.store.Forget()
		b.pass(5 * time.Minute)
		if n := b.countDeferrals(); n > backlog/2 {
			t.Errorf("%d events were deferred again in five minutes", n)
		}
		hasRecovered.Store(true)
		b.pass(2 * time.Minute)
		run.stop()
		if left := b.info().Unfinished; left != backlog {
			t.Errorf("%d events are unfinished, want the %d of the large key", left, backlog)
		}
	})
}

// Healthy customers have a few events each, between the many of failing ones. They are not left in the backlog.
func TestRareKeysInsideBacklog(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		for i := range 10 {
			b.appendEach(fmt.Sprint("good", i, "-"), 1, withKeys(fmt.Sprint("up", i), 1))
			b.appendEach(fmt.Sprint("bad", i, "-"), 200, withKeys("down", 50))
		}
		c, run := b.startCustomers()
		b.pass(2 * time.Minute)
		run.stop()
		if n := c.good.Load(); n != 10 {
			t.Errorf("%d of 10 healthy events were handled", n)
		}
	})
}

// A key has been failing for an hour while other events succeed, so its backlog should become dead letters sooner.
func TestRetryBudgetGrowsAfterAnHour(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
		b.timing.PollInterval = time.Minute
		c, run := b.startCustomers()
		countFailures := func(name string, seconds int) int64 {
			before := c.failed.Load()
			for i := range seconds {
				b.appendEach(fmt.Sprint("bad", name, i, "-"), 10, withKeys("down", 1))
				b.appendEach(fmt.Sprint("good", name, i, "-"), 1, withKeys("up", 1))
				b.pass(time.Second)
			}
			return c.failed.Load() - before
		}
		countFailures("opening", 3)
		b.pass(59 * time.Minute)
		early := countFailures("early", 20)
		b.pass(time.Minute)
		// Probes become cheap only with the first success after the hour. Until then, they overdraw the budget at the full
		// price, which takes a few seconds to pay back.
		countFailures("first", 5)
		late := countFailures("late", 20)
		run.stop()
		if early > 2*20 || late < 6*20 || late > 8*20 {
			t.Errorf("%d calls in 20 seconds just before the hour, and %d just after it", early, late)
		}
	})
}

// Most events of a busy key have a failing type. While these events wait to be probed, they must not use up the
// key's MaxPerKey.
func TestFailingTypeLeavesSlotsOfKey(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxPerKey: 2}, func(b *testbed) {
		const seconds = 60
		c, run := b.startCustomers()
		for i := range seconds {
			b.appendEach(fmt.Sprint("bad", i, "-"), 2, func(int) rheo.Event { return rheo.Event{Key: "busy", Type: "down"} })
			b.appendEach(fmt.Sprint("good", i, "-"), 1, func(int) rheo.Event { return rheo.Event{Key: "busy", Type: "up"} })
			b.pass(time.Second)
		}
		run.stop()
		if n := c.good.Load(); n != seconds {
			t.Errorf("%d of %d healthy events were handled", n, seconds)
		}
	})
}
