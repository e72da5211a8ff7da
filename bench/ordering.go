package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/redisstore"
)

// Backlog is a stream with 16 partitions and many events. Each measurement handles all of them with a new group.
type Backlog struct {
	Store string
	Keys  int // used evenly and at random; 0 if the events have no key
	// MaxClients is how many clients can use the store at the same time. A client stands for a process: it shares no cache, lock or hint with the
	// others.
	MaxClients int

	events  int
	streams []*rheo.Stream // one for each client
	closers []io.Closer
}

// OpenBacklogs returns backlogs in files, in PostgreSQL and in Redis. Close them also after an error.
func OpenBacklogs(ctx context.Context, dir string, postgres, redis Server, events int) ([]*Backlog, error) {
	const (
		keys    = 10_000
		clients = 4
	)
	all := []*Backlog{
		{Store: "file", Keys: keys, MaxClients: 1},
		{Store: "postgres", Keys: keys, MaxClients: clients},
		{Store: "postgres", MaxClients: clients},
		{Store: "redis", Keys: keys, MaxClients: clients},
		{Store: "redis", MaxClients: clients},
	}
	for _, b := range all {
		newStore := func() rheo.Store { return filestore.New(dir, nil) }
		switch b.Store {
		case "postgres":
			db, err := openDatabase(ctx, postgres)
			if err != nil {
				return all, err
			}
			b.closers = []io.Closer{db}
			newStore = func() rheo.Store { return pgstore.New(db.pool, nil) }
		case "redis":
			db, err := openRedis(ctx, redis, poolSize)
			if err != nil {
				return all, err
			}
			b.closers = []io.Closer{db}
			newStore = func() rheo.Store { return redisstore.New(db.client, nil) }
		}
		if err := b.fillStream(ctx, newStore, events); err != nil {
			return all, err
		}
	}
	return all, nil
}

func (b *Backlog) fillStream(ctx context.Context, newStore func() rheo.Store, n int) (err error) {
	const partitions = 16
	var session *rheoSession
	for range b.MaxClients {
		if session, err = openRheo(ctx, newStore(), partitions); err != nil {
			return err
		}
		b.streams = append(b.streams, session.stream)
		b.closers = slices.Insert(b.closers, 0, io.Closer(session))
	}
	b.events = n
	events := makeEvents(n)
	for i := range events {
		events[i].Key = ""
		if b.Keys > 0 {
			events[i].Key = fmt.Sprint("customer-", rand.IntN(b.Keys))
		}
	}
	return appendAll(ctx, session, events)
}

func appendAll(ctx context.Context, session Session, events []Event) error {
	for batch := range slices.Chunk(events, 1000) {
		if err := session.Append(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// Measure runs a consumer with the default options and a handler that does nothing on each of so many clients. It returns the events per
// second, and the share of the client that has handled the fewest.
func (b *Backlog) Measure(ctx context.Context, ordering rheo.Ordering, clients int) (rate, smallestShare float64, err error) {
	group, err := b.streams[0].EnsureGroup(ctx, makeID(time.Now()), &rheo.GroupConfig{Ordering: ordering})
	if err != nil {
		return 0, 0, err
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	var total atomic.Int64
	handled := make([]atomic.Int64, clients)
	consumers := make([]worker, clients)
	for i := range consumers {
		consumers[i] = rheo.NewConsumer(b.streams[i].Group(group.Name()), func(context.Context, *rheo.Delivery) error {
			handled[i].Add(1)
			if total.Add(1) == int64(b.events) {
				stop()
			}
			return nil
		}, nil).Run
	}
	start := time.Now()
	err = runWorkers(running, consumers)
	rate = float64(b.events) / time.Since(start).Seconds()
	smallestShare = 1
	for i := range handled {
		smallestShare = min(smallestShare, float64(handled[i].Load())/float64(b.events))
	}
	return rate, smallestShare, errors.Join(err, group.Delete(ctx))
}

// Close removes the data from the server.
func (b *Backlog) Close() error { return closeAll(nil, b.closers...) }

// MeasureBacklog returns how many events per second a subject consumes of a backlog. The subject must keep events that were appended before
// Subscribe.
func MeasureBacklog(ctx context.Context, subject Subject, dir string, events int) (rate float64, err error) {
	session, err := subject.Open(ctx, dir)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, session.Close()) }()
	if err := appendAll(ctx, session, makeEvents(events)); err != nil {
		return 0, err
	}
	if err := session.Subscribe(ctx); err != nil {
		return 0, err
	}
	start := time.Now()
	r := &run{workload: Workload{Events: events, Batch: 100}}
	if err := r.consumeEvents(ctx, session, func() {}); err != nil {
		return 0, err
	}
	err = session.Flush(ctx)
	return float64(events) / time.Since(start).Seconds(), err
}
