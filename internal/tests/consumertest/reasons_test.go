package consumertest

import (
	"context"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/reasons"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

const (
	waitMessage = "waiting to fetch"
	sizeMessage = "choosing the fetch size"
)

// reasonCase brings a consumer into a situation, in which it must log the message with the reason.
type reasonCase struct {
	message string
	reason  reasons.Reason
	config  rheo.GroupConfig
	play    func(b *testbed)
}

func takeTime(d time.Duration) rheo.Handler {
	return func(context.Context, *rheo.Delivery) error {
		passTime(d)
		return nil
	}
}

// consumeFor appends events with as many keys, and runs a consumer for some time.
func consumeFor(d time.Duration, events int, handler rheo.Handler, options *rheo.ConsumerOptions) func(b *testbed) {
	return func(b *testbed) {
		if events > 0 {
			b.appendEach("e", events, withKeys("k", events))
		}
		run := b.start(handler, options)
		b.pass(d)
		run.stop()
	}
}

// withFault injects a fault, and then plays.
func withFault(fault faultstore.Fault, op faultstore.Op, play func(b *testbed)) func(b *testbed) {
	return func(b *testbed) {
		b.store.Inject(fault, op)
		play(b)
	}
}

func consumeLargeEvents(b *testbed) {
	payload := json.RawMessage(strconv.Quote(strings.Repeat("x", 900_000)))
	for _, id := range numbered("e", 60) {
		_, err := b.direct.Stream().Append(b.t.Context(), rheo.Event{ID: id, Payload: payload})
		b.must(err)
	}
	consumeFor(time.Second, 0, takeTime(10*time.Millisecond), &rheo.ConsumerOptions{Concurrency: 20})(b)
}

func isolateSuspects(b *testbed) {
	b.append("s1", "s2")
	b.pass(b.makeSuspects("group", 2))
	other, err := b.group.Stream().EnsureGroup(b.t.Context(), "other", nil)
	b.must(err)
	defer b.run(rheo.NewConsumer(other, takeTime(time.Second), nil)).stop()
	defer b.start(takeTime(time.Second), nil).stop()
	b.appendLive(500, "any")
}

var (
	errStoreDown = faultstore.Fail(rheo.ErrUnavailable)
	oneHandler   = &rheo.ConsumerOptions{Concurrency: 1}
	onePerSecond = rheo.Rate{Events: 1, Per: time.Second}
)

var reasonCases = []reasonCase{
	{message: waitMessage, reason: reasons.NoEvents, play: consumeFor(time.Second, 0, succeed, nil)},
	{message: waitMessage, reason: reasons.NotDue, play: consumeFor(time.Second, 1, failAlways, nil)},
	{waitMessage, reasons.KeysBusy, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
		b.appendWithKey("a", "first")
		b.fetch(1)
		b.appendWithKey("a", "second")
		consumeFor(time.Second, 0, succeed, nil)(b)
	}},
	{message: waitMessage, reason: reasons.GroupPaused, play: func(b *testbed) {
		defer b.start(succeed, nil).stop()
		b.pass(time.Second)
		b.must(b.direct.Pause(b.t.Context(), "repair", time.Time{}))
		b.pass(time.Minute)
		b.append("e")
		b.pass(time.Second)
	}},
	{message: waitMessage, reason: reasons.FilterUnused, play: func(b *testbed) {
		_, err := b.direct.Stream().EnsureGroup(b.t.Context(), b.group.Name(), &rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"a"}}})
		b.must(err)
		_, err = b.group.Stream().EnsureGroup(b.t.Context(), b.group.Name(), nil)
		b.must(err)
		consumeFor(time.Second, 0, succeed, nil)(b)
	}},
	{message: waitMessage, reason: reasons.PartitionsBlocked, play: func(b *testbed) {
		tier.Ordinary(b.t)
		b.fillLedger()
		consumeFor(time.Second, 0, succeed, nil)(b)
	}},

	{message: waitMessage, reason: reasons.StoreFails, play: withFault(errStoreDown, faultstore.Fetch, consumeFor(time.Second, 0, succeed, nil))},
	{message: waitMessage, reason: reasons.RenewalsFail, play: func(b *testbed) {
		b.store.Inject(errStoreDown, faultstore.Renew)
		b.append("first")
		b.appendTo(1, "second")
		defer b.start(takeTime(10*time.Second), nil).stop()
		b.pass(6 * time.Second)
		b.append("third")
		b.pass(time.Second)
	}},
	{message: waitMessage, reason: reasons.Contention, play: func(b *testbed) {
		_, stop := b.startFleet(1, 20*time.Millisecond, succeed, nil)
		b.appendLive(20, "any")
		stop()
	}},
	{message: waitMessage, reason: reasons.ClientBusy, play: func(b *testbed) {
		b.store.Inject(faultstore.Delay(time.Second), faultstore.Fetch)
		var runs []*running
		for _, name := range numbered("rare", 70) {
			runs = append(runs, b.startForType(name, succeed))
			b.pass(time.Millisecond)
		}
		stopAll(runs)
	}},

	{message: waitMessage, reason: reasons.HandlersBusy, play: consumeFor(time.Second, 2, takeTime(time.Second), oneHandler)},
	{message: sizeMessage, reason: reasons.HandlersBusy, play: consumeFor(time.Second, 0, succeed, nil)},
	{message: waitMessage, reason: reasons.NoCaller, play: func(b *testbed) {
		b.append("received", "left")
		r := b.receiver(nil)
		r.receive(1)
		b.pass(time.Second)
		r.close()
	}},
	{
		message: waitMessage, reason: reasons.MaxInFlight,
		play: consumeFor(time.Second, 3, takeTime(time.Second), &rheo.ConsumerOptions{Concurrency: 2, MaxInFlight: 2}),
	},
	{message: waitMessage, reason: reasons.PrefetchBytes, play: consumeLargeEvents},
	{message: sizeMessage, reason: reasons.FetchBytes, play: consumeLargeEvents},
	{message: sizeMessage, reason: reasons.FetchEvents, play: func(b *testbed) {
		options := &rheo.ConsumerOptions{Concurrency: 2, BatchSize: store.MaxBatch, MaxInFlight: 2 * store.MaxBatch}
		defer b.startBatches(func(context.Context, []*rheo.Delivery) error { return nil }, options).stop()
		b.pass(time.Second)
	}},
	{sizeMessage, reasons.OrderedBatch, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
		defer b.startBatches(func(context.Context, []*rheo.Delivery) error { return nil }, &rheo.ConsumerOptions{Concurrency: 2}).stop()
		b.pass(time.Second)
	}},
	{sizeMessage, reasons.OnePerPartition, rheo.GroupConfig{Ordering: rheo.OrderingPartition}, consumeFor(time.Second, 0, succeed, nil)},
	{message: waitMessage, reason: reasons.DrainEnds, play: func(b *testbed) {
		b.append("old")
		b.store.Inject(faultstore.Delay(time.Second), faultstore.Settle)
		handler := func(context.Context, *rheo.Delivery) error {
			b.pass(500 * time.Millisecond)
			b.append("new")
			b.pass(100 * time.Millisecond)
			return nil
		}
		_, err := rheo.NewConsumer(b.group, handler, nil).Drain(b.t.Context())
		b.must(err)
	}},

	{message: waitMessage, reason: reasons.RateLimit, play: consumeFor(time.Second, 2, succeed, &rheo.ConsumerOptions{RateLimit: 1})},
	{waitMessage, reasons.GroupRate, rheo.GroupConfig{Rate: onePerSecond}, consumeFor(3*time.Second, 5, succeed, nil)},
	{sizeMessage, reasons.GroupRate, rheo.GroupConfig{Rate: onePerSecond}, consumeFor(3*time.Second, 5, succeed, nil)},
	{waitMessage, reasons.YieldsRate, rheo.GroupConfig{Rate: onePerSecond}, func(b *testbed) {
		defer b.startAnother(failAlways, nil).stop()
		consumeFor(time.Minute, 15, failAlways, nil)(b)
	}},
	{waitMessage, reasons.NoSlot, rheo.GroupConfig{MaxConcurrent: 1}, func(b *testbed) {
		defer b.startAnother(takeTime(5*time.Second), nil).stop()
		consumeFor(5*time.Second, 5, takeTime(5*time.Second), nil)(b)
	}},
	{waitMessage, reasons.SlotsBusy, rheo.GroupConfig{MaxConcurrent: 1}, consumeFor(time.Second, 5, takeTime(time.Second), nil)},
	{sizeMessage, reasons.StartInTime, rheo.GroupConfig{RatePerKey: onePerSecond}, func(b *testbed) {
		b.store.Inject(faultstore.Delay(20*time.Millisecond), faultstore.Fetch)
		b.appendEach("e", 50, withKeys("k", 50))
		handler := func(context.Context, []*rheo.Delivery) error {
			b.pass(time.Millisecond)
			return nil
		}
		defer b.startBatches(handler, &rheo.ConsumerOptions{Concurrency: 1, BatchSize: 2}).stop()
		b.pass(time.Second)
	}},
	{ // only a probe of the circuit breaker waits in the process
		waitMessage, reasons.AwaitingQuota,
		rheo.GroupConfig{Rate: rheo.Rate{Events: 1, Per: 5 * time.Second}},
		func(b *testbed) {
			defer b.startAnother(failAlways, nil).stop()
			consumeFor(10*time.Minute, 100, failAlways, &rheo.ConsumerOptions{Concurrency: 4})(b)
		},
	},
	{message: waitMessage, reason: reasons.SavingThrottle, play: withFault(faultstore.Delay(time.Second), faultstore.Limits, func(b *testbed) {
		defer b.start(func(context.Context, *rheo.Delivery) error { return rheo.Throttle(time.Minute) }, nil).stop()
		b.appendLive(5, "any")
	})},

	{message: waitMessage, reason: reasons.CircuitOpen, play: consumeFor(time.Minute, 100, failAlways, nil)},
	{message: sizeMessage, reason: reasons.ExpectsDeferrals, play: consumeFor(time.Minute, 500, failAlways, nil)},
	{message: waitMessage, reason: reasons.SlowEventsQueued, play: func(b *testbed) {
		recoversAt := time.Now().Add(2 * time.Minute)
		b.appendEach("e", 2000, withKeys("k", 100))
		consumeFor(4*time.Minute, 0, func(context.Context, *rheo.Delivery) error {
			if time.Now().Before(recoversAt) {
				b.pass(3 * time.Second)
				return errHandler
			}
			b.pass(300 * time.Millisecond)
			return nil
		}, nil)(b)
	}},
	{message: waitMessage, reason: reasons.PoolBusy, play: func(b *testbed) {
		pool := new(consumer.Pool)
		pool.AddClass().ExpectRun()
		lessUrgent := rheo.NewConsumer(b.group, succeed, nil)
		rheohook.Jobs.Attach(lessUrgent, storehook.QueueParts[rheo.Delivery, rheo.DrainResult, rheo.Health]{Class: pool.AddClass()})
		run := b.run(lessUrgent)
		b.pass(time.Second)
		run.stop()
	}},
	{message: waitMessage, reason: reasons.Isolating, play: isolateSuspects},
	{message: waitMessage, reason: reasons.OtherIsolates, play: isolateSuspects},
}

func TestFetchLoopExplainsItself(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, test := range reasonCases {
		t.Run(test.message+" because "+string(test.reason), func(t *testing.T) {
			t.Parallel()
			withStore(t, likePostgres, 2, test.config, func(b *testbed) {
				test.play(b)
				lines := b.logs.at(slog.LevelDebug, "reason")
				if !slices.Contains(lines, test.message+": "+string(test.reason)) {
					t.Errorf("the log has only %q", slices.Compact(sorted(lines)))
				}
			})
		})
	}
}

func TestUnchangedReasonIsLoggedOnce(t *testing.T) {
	t.Parallel()
	withPlainStore(t, func(b *testbed) {
		consumeFor(time.Hour, 0, succeed, nil)(b)
		expectEqual(t, "log", b.logs.at(slog.LevelDebug, "reason"),
			[]string{sizeMessage + ": " + string(reasons.HandlersBusy), waitMessage + ": " + string(reasons.NoEvents)})
	})
}

func TestEveryReasonIsTestedAndDocumented(t *testing.T) {
	t.Parallel()
	source, err := parser.ParseFile(token.NewFileSet(), "../../consumer/reasons/reasons.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../../docs/design/consumers.md")
	if err != nil {
		t.Fatal(err)
	}
	for node := range ast.Preorder(source) {
		literal, ok := node.(*ast.BasicLit)
		if !ok {
			continue
		}
		reason := strings.Trim(literal.Value, `"`)
		if !slices.ContainsFunc(reasonCases, func(c reasonCase) bool { return string(c.reason) == reason }) {
			t.Errorf("no case tests %q", reason)
		}
		if !strings.Contains(string(page), "| "+reason+" |") {
			t.Errorf("the design page does not list %q", reason)
		}
	}
}
