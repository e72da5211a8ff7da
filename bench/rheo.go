package bench

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/memstore"
)

// Rheo measures one of our stores. It appends with the client, as a program does, and fetches and settles as a consumer does.
type Rheo struct {
	Store      string
	Confirmed  string // see Subject.Confirms
	Partitions int
	Make       func(dir string) rheo.Store
}

// Memory is the store in memory.
func Memory() Rheo {
	return Rheo{
		Store: "rheo/memory", Confirmed: "in memory", Partitions: 1,
		Make: func(string) rheo.Store { return memstore.New(nil) },
	}
}

// File is the store in a directory.
func File() Rheo {
	return Rheo{
		Store: "rheo/file", Confirmed: "fsync per commit", Partitions: 1,
		Make: func(dir string) rheo.Store { return filestore.New(dir, nil) },
	}
}

// Name implements Subject.
func (s Rheo) Name() string { return s.Store }

// Confirms implements Subject.
func (s Rheo) Confirms() string { return s.Confirmed }

const (
	rheoStream = "orders"
	rheoGroup  = "bench"
	rheoPoll   = 100 * time.Millisecond
)

// Open implements Subject.
func (s Rheo) Open(ctx context.Context, dir string) (Session, error) {
	return openRheo(ctx, s.Make(dir), s.Partitions)
}

// openRheo creates the schema, if the store has one, and the stream. Closing the session closes the store.
func openRheo(ctx context.Context, s rheo.Store, partitions int) (*rheoSession, error) {
	session := &rheoSession{store: s}
	err := ensureSchema(ctx, s)
	if err == nil {
		session.stream, err = rheo.New(s, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).EnsureStream(ctx, rheoStream, &rheo.StreamConfig{Partitions: partitions})
	}
	if err != nil {
		return nil, errors.Join(err, session.Close())
	}
	return session, nil
}

func ensureSchema(ctx context.Context, s rheo.Store) error {
	if s, ok := s.(interface{ EnsureSchema(context.Context) error }); ok {
		return s.EnsureSchema(ctx)
	}
	return nil
}

type rheoSession struct {
	store  rheo.Store
	stream *rheo.Stream

	// byTurns makes each batch go to one partition, the next one each time. Otherwise each event goes to the partition of its key.
	byTurns roundRobin
}

// Append implements Session.
func (s *rheoSession) Append(ctx context.Context, batch []Event) error {
	events := make([]rheo.Event, len(batch))
	for i := range batch {
		e := &batch[i]
		events[i] = rheo.Event{ID: e.ID, Key: e.Key, Type: e.Type, Timestamp: e.Time, Payload: e.Payload}
	}
	var err error
	if s.byTurns.of > 0 {
		_, err = s.stream.AppendTo(ctx, s.byTurns.nextNumber(), events...)
	} else {
		_, err = s.stream.Append(ctx, events...)
	}
	return err
}

// Subscribe implements Session.
func (s *rheoSession) Subscribe(ctx context.Context) error {
	_, err := s.stream.EnsureGroup(ctx, rheoGroup, &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	return err
}

// Consume implements Session.
func (s *rheoSession) Consume(ctx context.Context, limit int, handle func(payload []byte)) (int, error) {
	deliveries, err := s.waitForEvents(ctx, limit)
	if err != nil {
		return 0, err
	}
	settlements := make([]store.Settlement, len(deliveries))
	for i, d := range deliveries {
		handle(d.Payload)
		settlements[i] = store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge}
	}
	results, err := s.store.Settle(ctx, store.SettleRequest{Stream: rheoStream, Group: rheoGroup, Settlements: settlements})
	return len(deliveries), errors.Join(append(results, err)...)
}

func (s *rheoSession) fetchEvents(ctx context.Context, limit int) ([]*rheo.Delivery, error) {
	deliveries, _, err := s.store.Fetch(ctx, store.FetchRequest{
		Stream: rheoStream, Group: rheoGroup, Consumer: "bench", Max: limit, LeaseDuration: 30 * time.Second,
	})
	return deliveries, err
}

// waitForEvents returns at least one event.
func (s *rheoSession) waitForEvents(ctx context.Context, limit int) ([]*rheo.Delivery, error) {
	deliveries, err := s.fetchEvents(ctx, limit)
	if err != nil || len(deliveries) > 0 {
		return deliveries, err
	}
	hints, stop := s.store.(store.Notifier).Notify(rheoStream)
	defer stop()
	poll := time.NewTicker(rheoPoll) // because a hint can be missing
	defer poll.Stop()
	for {
		deliveries, err := s.fetchEvents(ctx, limit)
		if err != nil || len(deliveries) > 0 {
			return deliveries, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-hints:
		case <-poll.C:
		}
	}
}

// Flush implements Session. Settle returns when the acknowledgement is confirmed, so there is nothing to wait for.
func (s *rheoSession) Flush(context.Context) error { return nil }

// Close implements Session.
func (s *rheoSession) Close() error {
	if s, ok := s.store.(io.Closer); ok {
		return s.Close()
	}
	return nil
}

// roundRobin returns the numbers from 0 to of-1, one after the other, again and again.
type roundRobin struct {
	of   int
	next atomic.Int64
}

func (t *roundRobin) nextNumber() int { return int(t.next.Add(1)-1) % t.of }
