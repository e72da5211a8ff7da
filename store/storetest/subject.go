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

// subject is the store of one case, with methods for what most cases do. A method fails the test if the call fails, so use it
// only on the goroutine of the test. Methods whose name begins with "try" return the error, and can be used on any goroutine.
type subject struct {
	reporter
	T       *testing.T // for the functions of config; nil in RunCase
	config  Config
	store   rheo.Store
	client  *rheo.Client
	stream  *rheo.Stream // of this case; createStream creates it
	clock   *Clock
	filled  map[int]int64   // how many events fillPartition has appended to each partition
	empties bool            // createAgain empties the database
	keyed   bool            // the events of fillPartition have the keys of keyAt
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

// Context returns a context that ends with the case, or when the case has taken too long.
func (s *subject) Context() context.Context { return s.ctx }

func (s *subject) guarantees() store.Guarantees { return s.store.Capabilities().Guarantees }

// useStore makes all methods use another store.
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

// tryEnsureSchema creates the schema, if the store has one.
func (s *subject) tryEnsureSchema(st rheo.Store) error {
	if schema, ok := st.(interface {
		EnsureSchema(ctx context.Context) error
	}); ok {
		return schema.EnsureSchema(s.Context())
	}
	return nil
}

// closeStore closes a store, if it can be closed.
func (s *subject) closeStore(st rheo.Store) {
	s.Helper()
	if c, ok := st.(io.Closer); ok {
		if err := c.Close(); err != nil {
			s.Errorf("cannot close the store: %v", err)
		}
	}
}

// reopenStore closes the store and opens it again, like a new process.
func (s *subject) reopenStore() {
	s.Helper()
	if s.config.Reopen == nil {
		s.Fatal("the store is durable, so the suite needs Config.Reopen")
	}
	s.useStore(s.config.Reopen(s.T, s.store, s.clock))
	s.noError(s.tryEnsureSchema(s.store))
}

// joinStore opens the store a second time, like a second process.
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

// recoverPanic turns a panic into a failure of this case, so that the other cases go on. Call it with defer.
func (s *subject) recoverPanic() {
	if r := recover(); r != nil {
		s.Errorf("panic: %v\n%s", r, debug.Stack())
	}
}

// scaleCount returns how many events to use instead of n.
func (s *subject) scaleCount(n int) int {
	if s.config.Scale == 0 {
		return n
	}
	return max(1, int(math.Round(float64(n)*s.config.Scale)))
}

// runTogether runs f(0) to f(n-1) at the same time. It fails the test if one of them returns an error.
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
