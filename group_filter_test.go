package rheo_test

import (
	"bytes"
	"context"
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
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

func newRandom(t *testing.T) *rand.Rand {
	t.Helper()
	seed, err := strconv.ParseUint(os.Getenv("RHEO_TEST_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	t.Logf("RHEO_TEST_SEED=%d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

func choose[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// rollout has a group that several versions of a program consume.
type rollout struct {
	t     *testing.T
	store rheo.Store

	mu      sync.Mutex
	handled []rheo.Event
}

func (r *rollout) must(_ any, err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// ensure returns the group as a new process sees it.
func (r *rollout) ensure(config rheo.GroupConfig, options rheo.Options) *rheo.Group {
	if options.Logger == nil {
		options.Logger = slog.New(slog.DiscardHandler)
	}
	stream, err := rheo.New(r.store, &options).EnsureStream(r.t.Context(), "orders", nil)
	r.must(stream, err)
	group, err := stream.EnsureGroup(r.t.Context(), "billing", &config)
	r.must(group, err)
	return group
}

// start consumes the group in one of four ways. Each event must meet the filter.
func (r *rollout) start(way string, group *rheo.Group, filter rheo.Filter) (stop func()) {
	isSelected, err := filter.Matcher()
	r.must(nil, err)
	batch := func(_ context.Context, deliveries []*rheo.Delivery) error {
		time.Sleep(time.Millisecond)
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, d := range deliveries {
			if !isSelected(&d.Event) {
				r.t.Errorf("the program with the filter %+v has got the event %s", filter, d.ID)
			}
			r.handled = append(r.handled, d.Event)
		}
		return nil
	}
	one := func(ctx context.Context, d *rheo.Delivery) error { return batch(ctx, []*rheo.Delivery{d}) }
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		receiver := rheo.NewReceiver(group, nil)
		defer receiver.Close()
		for ctx.Err() == nil {
			switch way {
			case "consumer":
				_ = rheo.NewConsumer(group, one, nil).Run(ctx)
			case "batches":
				_ = rheo.NewBatchConsumer(group, batch, nil).Run(ctx)
			case "receiver":
				deliveries, _ := receiver.Receive(ctx, 10)
				_ = receiver.Settle(ctx, batch(ctx, deliveries), deliveries...)
			case "drain":
				began := time.Now()
				_, _ = rheo.NewConsumer(group, one, nil).Drain(ctx)
				if time.Since(began) > time.Minute {
					r.t.Errorf("a drain has taken %v", time.Since(began))
				}
				time.Sleep(time.Second)
			}
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	r.t.Cleanup(stop)
	return stop
}

func (r *rollout) await(group *rheo.Group, limit time.Duration) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), limit)
	defer cancel()
	r.must(nil, group.WaitFor(ctx, rheo.End))
}

func (r *rollout) listHandled() []rheo.Event {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.handled)
}

var (
	onlyPlaced = rheo.Filter{Types: []string{"placed"}}
	anyOrder   = rheo.Filter{Where: []rheo.Condition{{Field: "sequence", Op: ">", Value: 0}}}
)

func TestHandlerGetsOnlyWhatItsProgramAsksFor(t *testing.T) {
	tier.SlowWithRace(t)
	random := newRandom(t)
	for _, way := range []string{"consumer", "batches", "receiver", "drain"} {
		for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey, rheo.OrderingPartition} {
			t.Run(way+" "+string(ordering), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { playCanary(t, random, way, ordering) })
			})
		}
	}
}

// playCanary runs a canary with a wider filter beside the old version, withdraws it, and deploys it in the end.
func playCanary(t *testing.T, random *rand.Rand, way string, ordering rheo.Ordering) {
	t.Helper()
	const events = 20
	r := &rollout{t: t, store: memstore.New(nil)}
	began := time.Now()
	narrow := choose(random, onlyPlaced, rheo.Filter{Keys: []string{"a"}}, rheo.Filter{IDs: []string{"3", "14"}},
		rheo.Filter{Before: began},
		rheo.Filter{Where: []rheo.Condition{{Field: "payload.total", Op: "<", Value: 5}}},
		rheo.Filter{Where: []rheo.Condition{{Field: "metadata.region", Op: "=", Value: "eu"}}})
	config := rheo.GroupConfig{Ordering: ordering, Filter: narrow, Revision: random.IntN(2), MaxRetryDelay: time.Second}
	var log bytes.Buffer
	old := r.ensure(config, rheo.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	stopOld := r.start(way, choose(random, old, old.Stream().Group("billing")), narrow)
	synctest.Wait()
	config.Filter = anyOrder
	config.Revision += random.IntN(2)
	canary := r.ensure(config, rheo.Options{})
	stopCanary := r.start(way, canary, anyOrder)
	for i := range events {
		event := rheo.Event{ID: strconv.Itoa(i), Type: "refunded"} // no narrow filter selects it
		if i == events/2 {
			stopCanary()
		} else {
			event.Type = choose(random, "placed", "refunded")
			event.Key = choose(random, "a", "b", "")
			event.Timestamp = began.Add(choose(random, -time.Hour, time.Hour))
			event.Metadata = map[string]string{"region": choose(random, "eu", "us")}
			event.Payload = fmt.Appendf(nil, `{"total":%d}`, random.IntN(10))
		}
		r.must(old.Stream().Append(t.Context(), event))
		time.Sleep(choose(random, 0, 0, 0, time.Second))
	}
	r.await(old, 10*time.Minute)
	stopOld()
	warnings := strings.Count(log.String(), "deploy a version that asks for them")
	if warnings == 0 || way != "drain" && warnings > 1+int(time.Since(began).Minutes()) {
		t.Errorf("%d warnings in %v", warnings, time.Since(began))
	}
	last := make(map[string]int64)
	for _, e := range r.listHandled() {
		if ordering == rheo.OrderingPartition {
			e.Key = "all"
		}
		if ordering != rheo.OrderingNone && e.Key != "" && e.Sequence < last[e.Key] {
			t.Errorf("the event %d has come after %d", e.Sequence, last[e.Key])
		}
		last[e.Key] = e.Sequence
	}

	isOwn, _ := narrow.Matcher()
	isRejectedEarly := func(e *rheo.Event) bool { // because it blocks others, and nobody asks for its type
		return len(narrow.Types) > 0 && (ordering == rheo.OrderingPartition || ordering == rheo.OrderingKey && e.Key != "")
	}
	for letter, err := range canary.DeadLetters(t.Context(), rheo.Filter{}) {
		if err != nil || isOwn(&letter.Event) || letter.Attempts != 10 && !isRejectedEarly(&letter.Event) || !strings.Contains(letter.Reason, "filter") {
			t.Errorf("dead letter %+v, %v", letter, err)
		}
		r.must(canary.Redrive(rheo.AllowOutOfOrder(t.Context()), letter))
	}
	r.start(way, canary, anyOrder)
	r.await(canary, time.Minute)
	isHandled := make(map[string]bool)
	for _, e := range r.listHandled() {
		isHandled[e.ID] = true
	}
	if len(isHandled) != events {
		t.Errorf("%d of %d events were handled", len(isHandled), events)
	}
}

// describedStore counts the calls of Groups, and lets them fail.
type describedStore struct {
	*memstore.Store
	calls  atomic.Int64
	isDown atomic.Bool
}

func (s *describedStore) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	s.calls.Add(1)
	if s.isDown.Load() {
		return nil, rheo.ErrUnavailable
	}
	return s.Store.Groups(ctx, stream, names...)
}

// Unwanted events use no rate, open no circuit breaker, and need no further calls of the store.
func TestUnwantedEventsDelayNoOthers(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, rate := range []rheo.Rate{{}, {Events: 10, Per: time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			s := &describedStore{Store: memstore.New(nil)}
			r := &rollout{t: t, store: s}
			old := r.ensure(rheo.GroupConfig{Filter: onlyPlaced, Rate: rate, MaxAttempts: -1}, rheo.Options{})
			r.start("consumer", old, onlyPlaced)
			synctest.Wait()
			r.ensure(rheo.GroupConfig{Filter: anyOrder}, rheo.Options{})
			r.must(old.Stream().Append(t.Context(), slices.Repeat([]rheo.Event{{Type: "refunded"}}, 200)...))
			s.calls.Store(0)
			for i := range 5 {
				r.must(old.Stream().Append(t.Context(), rheo.Event{Type: "placed"}))
				time.Sleep(time.Second)
				if len(r.listHandled()) != i+1 || s.calls.Load() > 3 {
					t.Fatalf("rate %v: %d of %d orders, %d descriptions", rate, len(r.listHandled()), i+1, s.calls.Load())
				}
			}
			time.Sleep(10 * time.Minute)
			info, err := old.Info(t.Context())
			if err != nil || info.Unfinished != 200 {
				t.Errorf("%d refunds wait without a limit of attempts, %v", info.Unfinished, err)
			}
		})
	}
}

// If an operator or the program itself widens the filter, a running consumer handles the first attempt.
func TestWiderFilterThatIsMeantForTheProgram(t *testing.T) {
	t.Parallel()
	for _, isOperator := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := &describedStore{Store: memstore.New(nil)}
			r := &rollout{t: t, store: s}
			group := r.ensure(rheo.GroupConfig{Filter: onlyPlaced, MaxAttempts: 1}, rheo.Options{})
			r.start("consumer", group, anyOrder)
			synctest.Wait()
			if isOperator {
				r.ensure(rheo.GroupConfig{Filter: anyOrder}, rheo.Options{IsOperator: true})
			} else {
				r.must(group.Stream().EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{Filter: anyOrder}))
			}
			s.isDown.Store(true)
			r.must(group.Stream().Append(t.Context(), rheo.Event{Type: "refunded"}))
			time.Sleep(3 * time.Second)
			s.isDown.Store(false)
			r.await(group, 5*time.Second)
			if len(r.listHandled()) != 1 {
				t.Errorf("operator %v: the refund was not handled", isOperator)
			}
		})
	}
}

// hangingSchedule never answers a request for scheduled events.
type hangingSchedule struct{ *memstore.Store }

func (hangingSchedule) Scheduled(ctx context.Context, _ store.ScheduledRequest) ([]rheo.ScheduledEvent, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestLostTypeWithEventsIsLogged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		memory := memstore.New(nil)
		r := &rollout{t: t, store: memory}
		group := r.ensure(rheo.GroupConfig{Filter: withTypes("a", "b", "c", "d")}, rheo.Options{})
		stream := group.Stream()
		r.must(stream.Append(t.Context(), rheo.Event{Type: "b"}, rheo.Event{Type: "c"}))
		stop := r.consume("consumer", group, func(_ context.Context, d *rheo.Delivery) error {
			if d.Type == "b" {
				return rheo.Release(time.Hour)
			}
			return nil
		}, nil)
		synctest.Wait()
		stop()
		r.must(stream.Append(t.Context(), rheo.Event{Type: "a"}, rheo.Event{Type: "b"}, rheo.Event{Type: "other"}))
		r.must(stream.Schedule(t.Context(), rheo.ScheduledEvent{At: time.Now().Add(time.Hour), Event: rheo.Event{Type: "b"}}))
		narrow := func(types ...string) string {
			var log bytes.Buffer
			r.ensure(rheo.GroupConfig{Filter: withTypes(types...)}, rheo.Options{Logger: slog.New(slog.NewTextHandler(&log, nil)), IsOperator: true})
			_, warning, _ := strings.Cut(log.String(), "the filter has lost types")
			return warning
		}
		if warning := narrow("a", "b", "d"); warning != "" {
			t.Errorf("a type without events has caused the warning %q", warning)
		}
		if warning := narrow("a", "d"); !strings.Contains(warning, "types=[b] scheduled_at_least=1 unhandled_at_least=2") {
			t.Errorf("the warning is %q", warning)
		}
		r.store = hangingSchedule{memory}
		began := time.Now()
		narrow("a")
		if time.Since(began) > time.Second {
			t.Errorf("the start has taken %v", time.Since(began))
		}
	})
}
