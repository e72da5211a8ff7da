package txtest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// misuse is something unusual that a handler does in its first call, after it has written its effect. Later calls only
// write the effect.
type misuse struct {
	name string
	make func(ctx context.Context, tx *givenTx, other *rheo.Stream) error
	on   []string // the databases; all if empty

	says      string // part of the first call's error
	commits   bool   // the first call stores its effect without the acknowledgement, so the retry repeats it
	published int    // events in the other stream

	isStrict     bool // the group has StrictOrder
	needsNesting bool
}

const (
	saysEnded  = "the handler ended its own transaction"
	saysLocked = "cannot write outside its transaction"
	saysNested = "began a transaction inside its transaction"
)

func listMisuses() []misuse {
	type tx = *givenTx
	servers := []string{"PostgreSQL", "MySQL", "MongoDB"}
	sqlite := []string{"SQLite"}
	failed := errTest.Error()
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
		{name: "commit", make: commitAnd(nil), says: saysEnded, commits: true},
		{name: "commit and fail", make: commitAnd(errTest), says: failed, commits: true},
		{name: "commit and release", make: commitAnd(rheo.Release(0)), says: "release", commits: true},
		{name: "commit under StrictOrder", make: commitAnd(nil), says: saysEnded, commits: true, isStrict: true},
		{name: "commit and panic", commits: true, make: func(_ context.Context, tx tx, _ *rheo.Stream) error {
			panic(cmp.Or(tx.commit(), errTest))
		}},
		{name: "roll back", make: rollBackAnd(nil), says: saysEnded},
		{name: "roll back and fail", make: rollBackAnd(errTest), says: failed},
		{name: "DDL", on: []string{"MySQL"}, make: execute("DROP TABLE IF EXISTS scratch"), says: "TRUNCATE", commits: true},
		{name: "COMMIT statement", on: sqlite, make: execute("COMMIT"), says: "a statement such as COMMIT", commits: true},
		{name: "append", on: servers, make: appendAnd("", nil), published: 1},
		{name: "append and fail", on: servers, make: appendAnd("", errTest), says: failed, published: 1},
		{name: "append with an ID and fail", on: servers, make: appendAnd("a", errTest), says: failed, published: 1},
		{name: "schedule and fail", on: servers, make: schedule, says: failed},
		{name: "nest", needsNesting: true, says: saysNested, make: func(_ context.Context, tx tx, _ *rheo.Stream) error {
			return tx.nest(tx.delivery)
		}},
	}
}

// adaptTo returns what to expect of a runner for which the handler's own commit includes the acknowledgement.
func (m misuse) adaptTo(r txRunner) misuse {
	if !r.commitsAck {
		return m
	}
	m.commits = false
	if m.name == "DDL" || m.name == "COMMIT statement" {
		m.says = "" // nothing returns an error to the handler that could name the mistake
	}
	return m
}

// Whatever a handler does with its transaction, a failed attempt is retried. Every case ends by using the transaction
// after the handler has returned, which must fail.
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
	var info rheo.GroupInfo
	await.Until(t, "all events are finished", func() bool {
		info, err = group.Info(ctx)
		must(t, err)
		return info.Unfinished == 0
	})
	stop()
	must(t, <-ended)

	if first.write(t.Name()) == nil {
		t.Error("the transaction can be used after the handler has returned")
	}
	effects := d.countEffects(t)
	published := len(readIDs(t, other))
	wantEffects := 1
	if m.commits {
		wantEffects = 2
	}
	if effects != wantEffects || published != m.published {
		t.Errorf("%d effects and %d published events, want %d and %d", effects, published, wantEffects, m.published)
	}
	if info.DeadLetters != 0 {
		t.Errorf("%d dead letters, want none", info.DeadLetters)
	}
	if !strings.Contains(fmt.Sprint(firstErr), m.says) {
		t.Errorf("the error is %q, want %q", firstErr, m.says)
	}
	if errors.Is(firstErr, errTest) && errors.Is(firstErr, rheo.ErrInvalid) {
		t.Errorf("the handler's own error was blamed on a mistake: %v", firstErr)
	}
}
