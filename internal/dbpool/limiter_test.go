package dbpool

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// runHandlers lets each handler work for a minute, in transactions of 200 ms. It returns the most that ran together, the log,
// and what the meter says then.
func runHandlers(t *testing.T, size, handlers int) (most int, log string, shortage Shortage) {
	t.Helper()
	var text strings.Builder
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		var mu sync.Mutex
		inUse := 0
		add := func(n int) Pool {
			mu.Lock()
			defer mu.Unlock()
			inUse += n
			most = max(most, inUse)
			return Pool{Size: size, InUse: inUse, Setting: "pool_max_conns"}
		}
		h := Handler{Logger: slog.New(slog.NewTextHandler(&text, nil)), Meter: new(Meter)}
		end := time.Now().Add(time.Minute)
		var all sync.WaitGroup
		for range handlers {
			all.Go(func() {
				for time.Now().Before(end) {
					release, err := l.Begin(t.Context(), h, func() Pool { return add(0) }, func() error { add(1); return nil })
					if err != nil {
						t.Error(err)
						return
					}
					time.Sleep(200 * time.Millisecond)
					add(-1)
					release()
				}
			})
		}
		all.Wait()
		shortage = h.Meter.Shortage()
		time.Sleep(2 * meterWindow)
		if later := h.Meter.Shortage(); later != (Shortage{}) {
			t.Errorf("after the handlers have stopped, the meter still has %+v", later)
		}
	})
	return most, text.String(), shortage
}

func TestHandlersLeaveOneConnection(t *testing.T) {
	for size, want := range map[int]int{0: 10, 1: 1, 2: 1, 4: 3, 10: 9, 11: 10} {
		if most, _, _ := runHandlers(t, size, 10); most != want {
			t.Errorf("in a pool of %d, %d handlers ran together, want %d", size, most, want)
		}
	}
}

func TestAdviceEndsTheWait(t *testing.T) {
	_, log, _ := runHandlers(t, 4, 50)
	if strings.Count(log, "\n") != 1 || !strings.Contains(log, "pool_size=4 needed_size=58 setting=pool_max_conns") {
		t.Errorf("want one warning that names 58 connections, got:\n%s", log)
	}
	if most, log, _ := runHandlers(t, 58, 50); most != 50 || log != "" {
		t.Errorf("with 58 connections, %d of 50 handlers ran together, and the log has:\n%s", most, log)
	}
	if most, log, _ := runHandlers(t, 4, 3); most != 3 || log != "" {
		t.Errorf("with a lower concurrency, %d of 3 handlers ran together, and the log has:\n%s", most, log)
	}
}

func TestOnlyLongWaitsAreAShortage(t *testing.T) {
	for size, want := range map[int]Shortage{0: {}, 4: {4, 18, "pool_max_conns"}, 8: {8, 18, "pool_max_conns"}, 10: {}, 18: {}} {
		if _, _, got := runHandlers(t, size, 10); got != want {
			t.Errorf("ten handlers on a pool of %d lack %+v, want %+v", size, got, want)
		}
	}
}

func TestTimeoutsAndFailuresLoseNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limiter
		var timeouts atomic.Int64
		errRefused := errors.New("refused")
		describe := func() Pool { return Pool{Size: 3} }
		var all sync.WaitGroup
		for seed := range uint64(8) {
			all.Go(func() {
				random := rand.New(rand.NewPCG(seed, 0))
				for range 200 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(random.IntN(6))*time.Second)
					result := []error{nil, nil, errRefused}[random.IntN(3)]
					release, err := l.Begin(ctx, Handler{Logger: slog.New(slog.DiscardHandler), Meter: new(Meter)}, describe, func() error { return result })
					cancel()
					switch {
					case err == nil:
						time.Sleep(time.Second)
						release()
					case errors.Is(err, ErrFull) && errors.Is(err, context.DeadlineExceeded):
						timeouts.Add(1)
					case !errors.Is(err, errRefused):
						t.Errorf("unexpected error: %v", err)
					}
				}
			})
		}
		all.Wait()
		if l.active != 0 || len(l.waiting) != 0 || timeouts.Load() == 0 {
			t.Errorf("after %d timeouts, %d slots are taken and %d handlers wait", timeouts.Load(), l.active, len(l.waiting))
		}
	})
}
