package storetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// subject is the store under test in one case, with helper methods. Most helpers fail the test if their call fails, so
// use them only on the test's goroutine. Helpers whose names start with "try" return the error instead, and are safe on
// any goroutine.
type subject struct {
	reporter
	T       *testing.T // passed to config's callbacks; nil in RunCase
	config  Config
	store   rheo.Store
	client  *rheo.Client
	stream  *rheo.Stream // doesn't exist until createStream
	clock   *Clock
	filled  map[int]int64   // events appended by fillPartition, per partition
	empties bool            // makes createAgain empty the database
	keyed   bool            // makes fillPartition assign keys from keyAt
	ctx     context.Context //nolint:containedctx // testing.T has one, too, but without a deadline

	oldHeartbeats []store.Heartbeat // left by earlier cases
}

// reporter is the part of [testing.T] that cases use.
type reporter interface {
	Name() string
	Helper()
	Cleanup(f func())
	Logf(format string, args ...any)
	Errorf(format string, args ...any)
	Fatal(args ...any)
	Fatalf(format string, args ...any)
	Skipf(format string, args ...any)
}

const defaultTimeout = 2 * time.Minute

func openSubject(t *testing.T, c Config) *subject {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(c.Timeout, defaultTimeout))
	t.Cleanup(cancel)
	s := &subject{reporter: t, T: t, config: c, clock: NewClock(), filled: make(map[int]int64), ctx: ctx}
	s.useStore(c.Open(t, s.clock))
	t.Cleanup(func() { s.closeStore(s.store) })
	s.noError(s.tryEnsureSchema(s.store))
	return s
}

// Context returns a context that is cancelled when the case ends or times out.
func (s *subject) Context() context.Context { return s.ctx }

func (s *subject) guarantees() store.Guarantees { return s.store.Capabilities().Guarantees }

func (s *subject) useStore(st rheo.Store) {
	name := strings.ReplaceAll(s.Name(), "/", "-")
	if s.stream != nil {
		name = s.stream.Name()
	}
	s.store = st
	s.client = newClient(st)
	s.stream = s.client.Stream(name)
}

func newClient(s rheo.Store) *rheo.Client {
	return rheo.New(s, &rheo.Options{Logger: slog.New(slog.NewTextHandler(io.Discard, nil))})
}

func newOperator(s rheo.Store) *rheo.Client {
	return rheo.New(s, &rheo.Options{Logger: slog.New(slog.DiscardHandler), IsOperator: true})
}

func (s *subject) tryEnsureSchema(st rheo.Store) error {
	if schema, ok := st.(interface {
		EnsureSchema(ctx context.Context) error
	}); ok {
		return schema.EnsureSchema(s.Context())
	}
	return nil
}

func (s *subject) closeStore(st rheo.Store) {
	s.Helper()
	if c, ok := st.(io.Closer); ok {
		if err := c.Close(); err != nil {
			s.Errorf("cannot close the store: %v", err)
		}
	}
}

func (s *subject) reopenStore() {
	s.Helper()
	if s.config.Reopen == nil {
		s.Fatal("the store is durable, so the suite needs Config.Reopen")
	}
	s.useStore(s.config.Reopen(s.T, s.store, s.clock))
	s.noError(s.tryEnsureSchema(s.store))
}

// joinStore opens a second instance on the same data, as another process would.
func (s *subject) joinStore() rheo.Store {
	s.Helper()
	st := s.config.Join(s.T, s.store, s.clock)
	s.Cleanup(func() { s.closeStore(st) })
	return st
}

func (s *subject) skipWithout(needs []ability) {
	s.Helper()
	for _, a := range needs {
		if !a.has(s) {
			s.Skipf("the store does not have %s", a.name)
		}
		if a.name == shared.name && s.config.Join == nil {
			s.Fatal("the store is shared, so the suite needs Config.Join")
		}
		if a.name == transactions.name && s.config.BeginTx == nil {
			s.Fatal("the store has transactions, so the suite needs Config.BeginTx")
		}
	}
}

// recoverPanic turns a panic into a failure of this case alone. It must be deferred.
func (s *subject) recoverPanic() {
	if r := recover(); r != nil {
		s.Errorf("panic: %v\n%s", r, debug.Stack())
	}
}

func (s *subject) scaleCount(n int) int {
	if s.config.Scale == 0 {
		return n
	}
	return max(1, int(math.Round(float64(n)*s.config.Scale)))
}

// runTogether runs f(0) to f(n-1) concurrently, and fails the test if any of them returns an error or panics.
func (s *subject) runTogether(n int, f func(i int) error) {
	s.Helper()
	errs := make([]error, n)
	start := make(chan struct{})
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			defer func() {
				if r := recover(); r != nil {
					errs[i] = fmt.Errorf("panic: %v\n%s", r, debug.Stack())
				}
			}()
			<-start
			errs[i] = f(i)
		})
	}
	close(start)
	wg.Wait()
	s.noError(errors.Join(errs...))
}
