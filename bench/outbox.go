package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
)

// This benchmark does what a service does: each transaction inserts an order and publishes one event, while a consumer
// handles the events. It measures orders a second, and the time from a commit to its handler. outbox_postgres.go and
// outbox_sql.go have the subjects.

// OutboxSubject is a way to commit an order together with an event, and to handle the event afterwards.
type OutboxSubject struct {
	Database, Name string
	open           func(ctx context.Context, o *Outbox) error
}

// OutboxSubjects returns Rheo, its peers and a plain insert for each database. Rheo has its default options. The peers poll every 20ms,
// which is more often than their defaults.
func OutboxSubjects(postgres, mysql Server) []OutboxSubject {
	return []OutboxSubject{
		{"PostgreSQL", "Rheo", inPostgres(postgres, openRheoOutbox)},
		{"PostgreSQL", "watermill-sql", inPostgres(postgres, openWatermillOutbox)},
		{"PostgreSQL", "PgQ", inPostgres(postgres, openPgQOutbox)},
		{"PostgreSQL", "River", inPostgres(postgres, openRiverOutbox)},
		{"PostgreSQL", PlainInsert, inPostgres(postgres, openPlainOutbox)},
		{"MySQL", "Rheo", inMySQL(mysql, openRheoMySQLOutbox)},
		{"MySQL", "watermill-sql", inMySQL(mysql, openWatermillMySQLOutbox)},
		{"MySQL", PlainInsert, inMySQL(mysql, openPlainSQLOutbox("BIGINT AUTO_INCREMENT"))},
		{"SQLite", "Rheo", inSQLite(openRheoSQLiteOutbox)},
		{"SQLite", PlainInsert, inSQLite(openPlainSQLOutbox("INTEGER"))},
	}
}

// PlainInsert is the name of the subjects that insert one more row, which nobody reads. No outbox can be faster.
const PlainInsert = "plain insert"

// ErrNotInstalled means that the server lacks an extension that a subject needs.
var ErrNotInstalled = errors.New("not installed")

const (
	outboxPoll     = 20 * time.Millisecond
	outboxPatience = 1500 * time.Millisecond // for the next event, after the last order
	createOrders   = "CREATE TABLE orders (id BIGINT PRIMARY KEY, total INTEGER)"
)

// Outbox is a subject with a database of its own. Close it after use.
type Outbox struct {
	// place commits an order and its event.
	place func(ctx context.Context, order int64, payload []byte) error
	// consume calls handleEvent for each event until ctx ends. It is nil if nobody reads the events.
	consume worker
	dir     string
	closers []io.Closer // the last one is closed first

	placed, handled atomic.Int64
	missing         int64 // events for which nobody waits any more
	mu              sync.Mutex
	// The times are by order.
	committedAt, handledAt map[int64]time.Time
}

// Open creates the database of the subject.
func (s OutboxSubject) Open(ctx context.Context) (o *Outbox, err error) {
	o = &Outbox{committedAt: make(map[int64]time.Time), handledAt: make(map[int64]time.Time)}
	if o.dir, err = os.MkdirTemp("", "rheo-bench-"); err != nil {
		return nil, err
	}
	if err := s.open(ctx, o); err != nil {
		return nil, closeAll(fmt.Errorf("bench: opening %s on %s: %w", s.Name, s.Database, err), o)
	}
	return o, nil
}

// Close removes the database.
func (o *Outbox) Close() error {
	slices.Reverse(o.closers)
	return errors.Join(closeAll(nil, o.closers...), os.RemoveAll(o.dir))
}

// OutboxWorkload says how orders are placed.
type OutboxWorkload struct {
	Writers int
	Pause   time.Duration // of a writer after each order; 0 for full load
	Time    time.Duration // that is measured, after a fifth of it to warm up
}

// OutboxResult has the figures of one measurement.
type OutboxResult struct {
	PerSecond float64       // orders, from the first one until the last event is handled
	Missing   int64         // events that have not reached the handler
	P50, P99  time.Duration // from the commit to the handler; 0 if nobody reads the events
}

// Measure places orders while one consumer handles their events. It returns a result for each workload.
func (o *Outbox) Measure(ctx context.Context, workloads ...OutboxWorkload) (results []OutboxResult, err error) {
	workers := []worker{func(ctx context.Context) error {
		for _, w := range workloads {
			result, err := o.measureWorkload(ctx, w)
			if err != nil {
				return err
			}
			results = append(results, result)
		}
		return context.Canceled // ends the consumer
	}}
	if o.consume != nil {
		workers = append(workers, o.consume)
	}
	runErr := runWorkers(ctx, workers)
	if len(results) < len(workloads) {
		return nil, runErr
	}
	return results, nil
}

func (o *Outbox) measureWorkload(ctx context.Context, w OutboxWorkload) (result OutboxResult, err error) {
	missing := o.missing
	if _, err := o.placeOrders(ctx, w, w.Time/5); err != nil {
		return result, err
	}
	o.takeLatencies()
	result.PerSecond, err = o.placeOrders(ctx, w, w.Time)
	result.Missing = o.missing - missing
	result.P50, result.P99 = findPercentiles(o.takeLatencies())
	return result, err
}

var outboxText = strings.Repeat("x", 176)

func (o *Outbox) placeOrders(ctx context.Context, w OutboxWorkload, duration time.Duration) (perSecond float64, err error) {
	start := time.Now()
	before := o.placed.Load()
	write := func(ctx context.Context) error {
		for ok := true; ok; ok = time.Since(start) < duration {
			order := o.placed.Add(1)
			if err := o.place(ctx, order, fmt.Appendf(nil, `{"id":%d,"text":"%s"}`, order, outboxText)); err != nil {
				return err
			}
			o.noteTime(o.committedAt, order)
			if w.Pause > 0 {
				<-time.After(w.Pause)
			}
		}
		return nil
	}
	if err := runWorkers(ctx, slices.Repeat([]worker{write}, w.Writers)); err != nil {
		return 0, err
	}
	end := time.Now()
	handled := o.handled.Load()
	if o.consume != nil {
		err = pollWhile(ctx, func(again *bool) error {
			if n := o.handled.Load(); n > handled {
				end = time.Now()
				handled = n
			}
			*again = handled+o.missing < o.placed.Load() && time.Since(end) < outboxPatience
			return nil
		})
		o.missing = max(0, o.placed.Load()-handled)
	}
	return float64(o.placed.Load()-before) / end.Sub(start).Seconds(), err
}

// handleEvent reads the first number of the payload. To decode the JSON would take time from the subjects.
func (o *Outbox) handleEvent(payload []byte) {
	_, rest, _ := bytes.Cut(payload, []byte(":"))
	number, _, _ := bytes.Cut(rest, []byte(","))
	order, _ := strconv.ParseInt(string(bytes.TrimSpace(number)), 10, 64)
	o.noteTime(o.handledAt, order)
	o.handled.Add(1)
}

func (o *Outbox) noteTime(times map[int64]time.Time, order int64) {
	now := time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	times[order] = now
}

// takeLatencies returns the times from commit to handler since the last call. An event that was handled before its commit returned has 0.
func (o *Outbox) takeLatencies() (taken []time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for order, committed := range o.committedAt {
		if handled, ok := o.handledAt[order]; ok {
			taken = append(taken, max(handled.Sub(committed), 0))
		}
	}
	clear(o.committedAt)
	clear(o.handledAt)
	return taken
}

// useRheo creates a stream and its consumer. It returns a function that appends the event of an order.
func (o *Outbox) useRheo(ctx context.Context, s rheo.Store) (publisher[rheo.Tx], error) {
	session, err := openRheo(ctx, s, 1)
	if err != nil {
		return nil, err
	}
	o.closers = append(o.closers, session)
	o.consume = func(ctx context.Context) error {
		return rheo.NewConsumer(session.stream.Group(rheoGroup), func(_ context.Context, d *rheo.Delivery) error {
			o.handleEvent(d.Payload)
			return nil
		}, nil).Run(ctx)
	}
	return func(ctx context.Context, tx rheo.Tx, order int64, payload []byte) error {
		return session.stream.AppendTx(ctx, tx, rheo.Event{Type: "placed", Key: strconv.FormatInt(order%1000, 10), Payload: payload})
	}, session.Subscribe(ctx)
}
