package programtest_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
)

// trouble starts a shop's processes, places its orders, and makes something go wrong. It returns only after the
// trouble has really happened, so that no case can pass by missing it.
type trouble struct {
	name string
	play func(*shop)
}

func (t trouble) String() string { return t.name }

var troubles = []trouble{
	{"none", playNoTrouble},
	{"failure", playFailure},
	{"outage", playOutage},
	{"deadlock", playDeadlock},
	{"restart", playRestart},
	{"deploy", playDeploy},
}

var errUnavailable = errors.New("the payment service is unavailable")

func playNoTrouble(s *shop) {
	s.forbidsWarning = true
	s.start(1)
	s.placeOrders(2)
}

// playFailure makes a single call to the payment service fail while the process works through a backlog.
func playFailure(s *shop) {
	var hasFailed atomic.Bool
	s.onCharge = func(context.Context) error {
		if hasFailed.Swap(true) {
			return nil
		}
		return errUnavailable
	}
	p := s.prepare(1)
	s.placeOrders(2)
	p.consume()
	s.await("a call has failed", hasFailed.Load)
}

// playOutage makes the payment service answer one call only after the program's deadlines have passed, and then
// refuse several calls. Counting calls gives the outage the same length on every machine.
func playOutage(s *shop) {
	const failedCalls = 8
	s.timeout = 500 * time.Millisecond
	var calls atomic.Int64
	s.onCharge = func(ctx context.Context) error {
		switch call := calls.Add(1); {
		case call == 1:
			return pause(ctx, s.timeout*3/2)
		case call <= failedCalls:
			return errUnavailable
		}
		return nil
	}
	s.start(1)
	s.placeOrders(2)
	s.awaitIdle()
	s.await("the outage has ended", func() bool { return calls.Load() > failedCalls })
}

// playDeadlock makes the database abort one of the program's transactions.
func playDeadlock(s *shop) {
	abort := s.prepareAbort()
	var hasBegun, hasEnded atomic.Bool
	s.onReserve = func(ctx context.Context, exec execFunc) error {
		if hasBegun.Swap(true) {
			return nil
		}
		defer hasEnded.Store(true)
		return abort(ctx, exec)
	}
	s.start(1)
	s.placeOrders(2)
	s.await("a transaction has been aborted", hasEnded.Load)
}

// playRestart stops the process while a handler is waiting for the payment service, and starts another one.
func playRestart(s *shop) {
	s.processOptions.StopTimeout = 10 * time.Millisecond
	var isWaiting atomic.Bool
	s.onCharge = func(ctx context.Context) error {
		if isWaiting.Swap(true) {
			return nil
		}
		<-ctx.Done()
		return ctx.Err()
	}
	first := s.prepare(1)
	s.placeOrders(1) // on SQLite, the waiting handler will hold the write lock
	first.consume()
	s.await("a handler is waiting", isWaiting.Load)
	first.stop()
	s.start(1)
	s.placeOrders(1)
}

// playDeploy plays two rolling deploys while orders keep arriving. The first one adds a handler, and the second one
// retires its type. As in any rolling deploy, the last old process stops after the last new one has started.
func playDeploy(s *shop) {
	first := s.startAndAwait(1)
	s.placeOrders(1)
	old := s.startAndAwait(2)
	first.stop()
	s.viewCarts()
	s.awaitIdle()
	for _, customer := range customers {
		if _, ok := s.views.Load(customer); !ok {
			s.t.Errorf("the new handler didn't get the event of %s", customer)
		}
	}

	s.startAndAwait(3)
	s.placeOrders(1)
	old.stop()
	old = s.startAndAwait(2) // an old process restarts, or the autoscaler adds one
	s.startAndAwait(3)
	old.stop()
	s.viewCarts()
	s.placeOrders(1)
}

// startAndAwait starts a process, and waits until the group's other processes can see it.
func (s *shop) startAndAwait(version int) *process {
	s.t.Helper()
	p := s.start(version)
	s.await("the group lists the new process", func() bool {
		return slices.ContainsFunc(s.readGroup().Processes, func(listed rheo.ProcessInfo) bool { return listed.Name == p.name })
	})
	return p
}

func (s *shop) viewCarts() {
	s.t.Helper()
	for _, customer := range customers {
		_, err := s.newestProcess().orders.Append(s.t.Context(), viewed.New(customer, order{ID: customer}))
		must(s.t, err)
	}
}

func (s *shop) await(what string, isDone func() bool) {
	s.t.Helper()
	if !poll(s.t, isDone) {
		s.t.Fatalf("gave up waiting until %s", what)
	}
}
