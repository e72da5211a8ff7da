package txtest_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// misuse is a mistake that a handler makes in its first call, after it has written its effect. Later calls are correct.
type misuse struct {
	name string
	make func(ctx context.Context, tx *givenTx, other *rheo.Stream) error
	on   []string // the databases; all if empty

	says      string // part of the error
	stops     bool   // the event is not retried
	effects   int    // how often the handler's write is stored in the end
	published int    // events in the other stream

	isStrict     bool // the group has StrictOrder
	needsNesting bool
}

const (
	saysEnded   = "the handler ended its own transaction"
	saysOutside = "published an event outside its transaction"
	saysLocked  = "cannot write outside its transaction"
	saysNested  = "began a transaction inside its transaction"
)

func listMisuses() []misuse {
	type tx = *givenTx
	servers := []string{"PostgreSQL", "MySQL", "MongoDB"}
	sqlite := []string{"SQLite"}
	commitAnd := func(result error) func(context.Context, tx, *rheo.Stream) error {
		return func(_ context.Context, tx tx, _ *rheo.Stream) error { return cmp.Or(tx.commit(), result) }
	}
	rollBackAnd := func(result error) func(context.Context, tx, *rheo.Stream) error {
		return func(_ context.Context, tx tx, _ *rheo.Stream) error { return cmp.Or(tx.rollback(), result) }
	}
	execute := func(statement string) func(context.Context, tx, *rheo.Stream) error {
		return func(_ context.Context, tx tx, _ *rheo.Stream) error { return tx.execute(statement) }
	}
	appendAnd := func(id string, result error) func(context.Context, tx, *rheo.Stream) error {
		return func(ctx context.Context, _ tx, other *rheo.Stream) error {
			_, err := other.Append(ctx, rheo.Event{ID: id})
			return cmp.Or(err, result)
		}
	}
	schedule := func(ctx context.Context, _ tx, other *rheo.Stream) error {
		_, err := other.Schedule(ctx, rheo.ScheduledEvent{At: time.Now().Add(time.Hour)})
		return cmp.Or(err, errTest)
	}
	return []misuse{
		{name: "commit", make: commitAnd(nil), says: saysEnded, stops: true, effects: 1},
		{name: "commit and fail", make: commitAnd(errTest), says: saysEnded, stops: true, effects: 1},
		{name: "commit and release", make: commitAnd(rheo.Release(0)), says: saysEnded, stops: true, effects: 1},
		{name: "commit under StrictOrder", make: commitAnd(nil), says: saysEnded, stops: true, effects: 1, isStrict: true},
		{name: "commit and panic", says: saysEnded, stops: true, effects: 1, make: func(_ context.Context, tx tx, _ *rheo.Stream) error {
			panic(cmp.Or(tx.commit(), errTest))
		}},
		{name: "roll back", make: rollBackAnd(nil), says: saysEnded, stops: true},
		{name: "roll back and fail", make: rollBackAnd(errTest), says: saysEnded, stops: true},
		{name: "DDL", on: []string{"MySQL"}, make: execute("DROP TABLE IF EXISTS scratch"), says: "TRUNCATE", stops: true, effects: 1},
		{name: "COMMIT statement", on: sqlite, make: execute("COMMIT"), says: saysEnded, stops: true, effects: 1},
		{name: "append", on: servers, make: appendAnd("", nil), effects: 1, published: 1},
		{name: "append and fail", on: servers, make: appendAnd("", errTest), says: saysOutside, stops: true, published: 1},
		{name: "append with an ID and fail", on: servers, make: appendAnd("a", errTest), says: errTest.Error(), effects: 1, published: 1},
		{name: "schedule and fail", on: servers, make: schedule, says: saysOutside, stops: true},
		{name: "append", on: sqlite, make: appendAnd("", nil), says: saysLocked, effects: 1},
		{name: "schedule", on: sqlite, make: schedule, says: saysLocked, effects: 1},
		{name: "create a group", on: sqlite, says: saysLocked, effects: 1, make: func(ctx context.Context, _ tx, other *rheo.Stream) error {
			_, err := other.EnsureGroup(ctx, "new", nil)
			return err
		}},
		{name: "nest", needsNesting: true, says: saysNested, effects: 1, make: func(_ context.Context, tx tx, _ *rheo.Stream) error {
			return tx.nest(tx.delivery)
		}},
		{name: "begin another", on: sqlite, needsNesting: true, says: saysNested, effects: 1, make: func(_ context.Context, tx tx, _ *rheo.Stream) error {
			return tx.nest()
		}},
	}
}

// adaptTo returns what to expect of a runner whose retries are safe even after the handler has ended the transaction.
func (m misuse) adaptTo(r txRunner) misuse {
	if !r.commitsAck || !m.stops || m.says == saysOutside {
		return m
	}
	m.stops = false
	m.effects = 1
	if m.name == "commit and panic" || m.name == "DDL" || m.name == "COMMIT statement" {
		m.says = "" // nothing returns an error to the handler that could name the mistake
	}
	return m
}

// Every case ends by using the transaction after the handler has returned, which must fail.
func TestMisusedTransactions(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	for name, open := range misusedDatabases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := open(t)
			for _, r := range d.runners {
				for _, m := range listMisuses() {
					if len(m.on) > 0 && !slices.Contains(m.on, name) || m.needsNesting && r.cannotNest {
						continue
					}
					t.Run(r.name+"/"+m.name, func(t *testing.T) { checkMisuse(t, d, r, m.adaptTo(r)) })
				}
			}
		})
	}
}

var misusedStreams atomic.Int64

func checkMisuse(t *testing.T, d misusedDatabase, r txRunner, m misuse) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	orders, err := d.client.EnsureStream(ctx, fmt.Sprint("misused", misusedStreams.Add(1)), nil)
	must(t, err)
	other, err := d.client.EnsureStream(ctx, orders.Name()+"-other", nil)
	must(t, err)
	config := &rheo.GroupConfig{MinRetryDelay: time.Millisecond, MaxRetryDelay: time.Millisecond}
	if m.isStrict {
		config.Ordering = rheo.OrderingPartition
		config.StrictOrder = true
	}
	group, err := orders.EnsureGroup(ctx, "billing", config)
	must(t, err)
	events := newEvents(1)
	if r.isBatch {
		events = newEvents(2)
	}
	_, err = orders.Append(ctx, events...)
	must(t, err)

	var first *givenTx
	var firstErr error
	handler := func(ctx context.Context, batch []*rheo.Delivery) error {
		isFirst := first == nil
		err := r.run(ctx, batch, func(ctx context.Context, tx *givenTx) error {
			if batch[0].ID != events[0].ID {
				return nil
			}
			if err := tx.write(t.Name()); err != nil || first != nil {
				return err
			}
			first = tx
			return m.make(ctx, tx, other)
		})
		if isFirst {
			firstErr = err
		}
		return err
	}
	consumer := rheo.NewBatchConsumer(group, handler, &rheo.ConsumerOptions{Concurrency: 1, BatchSize: len(events)})
	ended := make(chan error, 1)
	go func() { ended <- consumer.Run(ctx) }()
	var reasons []string
	waitUntil(t, "no event is going to be delivered", func() bool {
		var isOver bool
		reasons, isOver = readStoppedEvents(t, group, m.isStrict)
		return isOver
	})
	stop()
	must(t, <-ended)

	if first.write(t.Name()) == nil {
		t.Error("the transaction can be used after the handler has returned")
	}
	effects := d.countEffects(t)
	published := len(readIDs(t, other))
	if effects != m.effects || published != m.published {
		t.Errorf("%d effects and %d published events, want %d and %d", effects, published, m.effects, m.published)
	}
	wantStopped := 0
	if m.stops {
		wantStopped = len(events)
	}
	if len(reasons) != wantStopped {
		t.Errorf("%d events are not retried, want %d: %q", len(reasons), wantStopped, reasons)
	}
	if !m.stops {
		reasons = []string{fmt.Sprint(firstErr)}
	}
	for _, reason := range reasons {
		if !strings.Contains(reason, m.says) {
			t.Errorf("the error is %q, want %q", reason, m.says)
		}
	}
}

// readStoppedEvents returns the reasons of the dead letters, or under StrictOrder, those of the events
// that are waiting for an operator. It also reports whether all other events are finished.
func readStoppedEvents(t *testing.T, group *rheo.Group, isStrict bool) (reasons []string, isOver bool) {
	t.Helper()
	info, err := group.Info(t.Context())
	must(t, err)
	if isStrict {
		for e, err := range group.Pending(t.Context()) {
			must(t, err)
			if time.Until(e.Until) > 30*24*time.Hour {
				reasons = append(reasons, e.LastError)
			}
		}
		return reasons, info.Unfinished == int64(len(reasons))
	}
	for letter, err := range group.DeadLetters(t.Context(), rheo.Filter{}) {
		must(t, err)
		reasons = append(reasons, letter.Reason)
	}
	return reasons, info.Unfinished == 0
}
