package storeparts_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// combinerTest has a Combiner whose runs wait until the test calls finishRun. A call whose name begins with "bad" fails.
type combinerTest struct {
	t *testing.T
	storeparts.Combiner[string]
	runs    []string        // the names of the calls in each run
	ctx     context.Context //nolint:containedctx // of the latest run
	proceed chan struct{}
	failure error // of a run with a bad call
	mu      sync.Mutex
	results map[string]string
}

func newCombinerTest(t *testing.T) *combinerTest {
	t.Helper()
	c := &combinerTest{t: t, proceed: make(chan struct{}), failure: rheo.ErrInvalid, results: make(map[string]string)}
	c.Life = new(storeparts.Lifetime)
	c.Run = func(ctx context.Context, calls []string) error {
		c.runs, c.ctx = append(c.runs, strings.Join(calls, " ")), ctx
		select {
		case <-c.proceed:
		case <-ctx.Done():
			return ctx.Err()
		}
		if slices.ContainsFunc(calls, func(call string) bool { return strings.HasPrefix(call, "bad") }) {
			return c.failure
		}
		return nil
	}
	return c
}

// start makes a call on a goroutine of its own, and waits until it runs or waits.
func (c *combinerTest) start(ctx context.Context, name string, size storeparts.Size) {
	go func() {
		finished, err := c.Do(ctx, name, size)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.results[name] = fmt.Sprint(finished, " ", err)
	}()
	synctest.Wait()
}

// finishRun lets the run that is under way finish, and waits until the next one has begun.
func (c *combinerTest) finishRun() {
	c.proceed <- struct{}{}
	synctest.Wait()
}

func (c *combinerTest) checkRuns(want ...string) {
	c.t.Helper()
	if !slices.Equal(c.runs, want) {
		c.t.Errorf("runs %q, want %q", c.runs, want)
	}
}

func (c *combinerTest) checkResult(name, want string) {
	c.t.Helper()
	if !strings.HasPrefix(c.results[name], want) || c.results[name] == "" {
		c.t.Errorf("result of %s: %q, want %q", name, c.results[name], want)
	}
}

var small = storeparts.Size{Events: 1, Bytes: 10}

func TestCombinerJoinsCallsThatArriveTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCombinerTest(t)
		for _, name := range []string{"a", "b", "c", "d"} {
			c.start(t.Context(), name, small)
		}
		c.finishRun()
		c.start(t.Context(), "e", small)
		c.finishRun()
		c.finishRun()
		c.start(t.Context(), "f", small)
		c.finishRun()
		c.checkRuns("a", "b c d", "e", "f")
		for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
			c.checkResult(name, "true <nil>")
		}
		c.Life.Close()
	})
}

func TestCombinerLimitsTheSizeOfARun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCombinerTest(t)
		c.start(t.Context(), "first", small)
		c.start(t.Context(), "huge", storeparts.Size{Events: 5000, Bytes: 10})
		c.start(t.Context(), "600", storeparts.Size{Events: 600, Bytes: 10})
		c.start(t.Context(), "400", storeparts.Size{Events: 400, Bytes: 10})
		c.start(t.Context(), "1", small)
		c.start(t.Context(), "4MiB", storeparts.Size{Events: 1, Bytes: 4 << 20})
		for range 5 {
			c.finishRun()
		}
		c.checkRuns("first", "huge", "600 400", "1", "4MiB")
		c.Life.Close()
	})
}

func TestCombinerRunsCallsAloneAfterARefusal(t *testing.T) {
	t.Parallel()
	for _, refusal := range []error{rheo.ErrInvalid, rheo.ErrRefused, rheo.ErrConflict} {
		synctest.Test(t, func(t *testing.T) {
			c := newCombinerTest(t)
			c.failure = fmt.Errorf("%w: a bad call", refusal)
			for _, name := range []string{"first", "a", "bad", "b"} {
				c.start(t.Context(), name, small)
			}
			for range 5 {
				c.finishRun()
			}
			c.checkRuns("first", "a bad b", "a", "bad", "b")
			c.checkResult("a", "true <nil>")
			c.checkResult("bad", "true "+c.failure.Error())
			c.checkResult("b", "true <nil>")
			c.Life.Close()
		})
	}
}

// If the events may have been stored, they must not be stored again without the callers.
func TestCombinerReturnsOtherErrorsToAll(t *testing.T) {
	t.Parallel()
	for _, failure := range []error{rheo.ErrAmbiguous, rheo.ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			c := newCombinerTest(t)
			c.failure = failure
			for _, name := range []string{"first", "a", "bad"} {
				c.start(t.Context(), name, small)
			}
			c.finishRun()
			c.finishRun()
			c.checkRuns("first", "a bad")
			c.checkResult("a", "true "+failure.Error())
			c.checkResult("bad", "true "+failure.Error())
			c.Life.Close()
		})
	}
}

func TestCombinerLetsCallersLeave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCombinerTest(t)
		early, leaveEarly := context.WithCancel(t.Context())
		late, leaveLate := context.WithCancel(t.Context())
		c.start(t.Context(), "first", small)
		c.start(early, "early", small)
		c.start(late, "late", small)
		c.start(t.Context(), "stays", small)
		leaveEarly() // before the run begins
		synctest.Wait()
		c.checkResult("early", "false "+context.Canceled.Error())
		c.finishRun()
		leaveLate() // while the run is under way
		synctest.Wait()
		c.checkResult("late", "false "+rheo.ErrAmbiguous.Error())
		if c.ctx.Err() != nil {
			t.Error("the context of the run has ended although one caller still waits")
		}
		c.finishRun()
		c.checkResult("stays", "true <nil>")
		c.checkRuns("first", "late stays")
		c.Life.Close()
	})
}

func TestCombinerEndsARunWhenAllCallersLeave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCombinerTest(t)
		ctx, leave := context.WithCancel(t.Context())
		c.start(t.Context(), "first", small)
		c.start(ctx, "a", small)
		c.start(ctx, "b", small)
		c.finishRun()
		leave()
		synctest.Wait()
		if !errors.Is(c.ctx.Err(), context.Canceled) {
			t.Error("the run goes on although all callers have left")
		}
		c.start(t.Context(), "next", small)
		c.finishRun()
		c.checkRuns("first", "a b", "next")
		c.checkResult("next", "true <nil>")
		c.Life.Close()
	})
}

// A call that waits while the store is closed still gets a result.
func TestCombinerAnswersAfterClose(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCombinerTest(t)
		c.start(t.Context(), "first", small)
		c.start(t.Context(), "waits", small)
		c.Life.Close()
		c.finishRun()
		c.finishRun()
		c.checkResult("first", "true <nil>")
		c.checkResult("waits", "true <nil>")
	})
}
