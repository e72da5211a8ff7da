package storetest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// The "rheo prove" command runs the cases against a user's database, without a [testing.T]. This file provides a
// substitute, which runs one case and returns its outcome as an error.

// Target tells [RunCase] how to open a store.
type Target struct {
	// Open returns a store that uses the given clock. Every call must open the same data, which must contain no streams
	// when the case starts.
	Open func(clock *Clock) rheo.Store
	// BeginTx starts a transaction in the store's database. If it is nil or returns [rheo.ErrUnsupported], cases that
	// need a transaction are skipped.
	BeginTx func(ctx context.Context) (Transaction, error)
	// OneProcess indicates that only one store can have the data open at a time.
	OneProcess bool
	// OneWriter and Scale have the same meaning as in [Config].
	OneWriter bool
	Scale     float64
}

// ErrSkipped means that a case needs an optional feature that the store does not have.
var ErrSkipped = errors.New("skipped")

// RunCase runs one of the [Cases] in a program that is not a test, such as rheo prove. In tests, use [Run].
//
// It returns nil if the store passes, [ErrSkipped] if the case does not apply, and otherwise an error that
// describes the failure. The case fails when ctx is cancelled, or after two minutes. Its streams stay in the store.
func RunCase(ctx context.Context, name string, target Target) error {
	for _, g := range allGroups() {
		for _, tc := range g.cases {
			if g.name+"/"+tc.name == name {
				return target.runCase(ctx, name, tc)
			}
		}
	}
	return fmt.Errorf("%w: the suite has no case %q", rheo.ErrInvalid, name)
}

func (t Target) runCase(ctx context.Context, name string, tc testCase) error {
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	r := &recorder{name: strings.ReplaceAll(name, " ", "_")}
	s := &subject{reporter: r, clock: NewClock(), filled: make(map[int]int64), ctx: ctx}
	s.config = t.configFor(s)
	s.runInGoroutine(func() {
		s.useStore(t.Open(s.clock))
		s.Cleanup(func() { s.closeStore(s.store) })
		s.noError(s.tryEnsureSchema(s.store))
		s.skipWithout(tc.needs)
		tc.run(s)
	})
	cancel() // like package testing, cancel the context before the cleanups
	for _, cleanup := range slices.Backward(r.cleanups) {
		s.runInGoroutine(cleanup)
	}
	if len(r.failures) > 0 {
		return errors.New(strings.Join(append(r.failures, r.log...), "\n"))
	}
	return r.skipped
}

// configFor returns a Config whose callbacks report to s instead of to a testing.T.
func (t Target) configFor(s *subject) Config {
	c := Config{OneWriter: t.OneWriter, Scale: t.Scale}
	c.Reopen = func(_ *testing.T, old rheo.Store, _ storekit.Clock) rheo.Store {
		s.closeStore(old)
		return t.Open(s.clock)
	}
	if !t.OneProcess {
		c.Join = func(*testing.T, rheo.Store, storekit.Clock) rheo.Store { return t.Open(s.clock) }
	}
	c.BeginTx = func(*testing.T, rheo.Store) Transaction {
		tx := Transaction{}
		err := rheo.ErrUnsupported
		if t.BeginTx != nil {
			tx, err = t.BeginTx(s.Context())
		}
		if errors.Is(err, rheo.ErrUnsupported) {
			s.Skipf("the store does not have %s", transactions.name)
		}
		s.noError(err)
		return tx
	}
	return c
}

// runInGoroutine runs f on its own goroutine and waits for it, because Fatalf and Skipf call runtime.Goexit.
func (s *subject) runInGoroutine(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer s.recoverPanic()
		f()
	}()
	<-done
}

type recorder struct {
	name string

	mu            sync.Mutex
	cleanups      []func()
	log, failures []string
	skipped       error
}

func (r *recorder) Name() string { return r.name }

func (*recorder) Helper() {}

func (r *recorder) Cleanup(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cleanups = append(r.cleanups, f)
}

func (r *recorder) Logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log = append(r.log, fmt.Sprintf(format, args...))
}

func (r *recorder) Errorf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures = append(r.failures, fmt.Sprintf(format, args...))
}

func (r *recorder) Fatal(args ...any) { r.Fatalf("%s", fmt.Sprint(args...)) }

func (r *recorder) Fatalf(format string, args ...any) {
	r.Errorf(format, args...)
	runtime.Goexit()
}

func (r *recorder) Skipf(format string, args ...any) {
	r.skipped = fmt.Errorf("%w: %s", ErrSkipped, fmt.Sprintf(format, args...))
	runtime.Goexit()
}
