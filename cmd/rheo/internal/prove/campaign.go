package prove

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/store"
)

// Each of the campaign's clients appends and consumes over its own connections, like a separate process. It appends at
// most 200 events per second, until enough connections have been cut.
const (
	clients        = 2
	batchSize      = 4
	appendInterval = 20 * time.Millisecond
	maxBatches     = 1000 // per client
	pollInterval   = 100 * time.Millisecond

	streamName = "faults"
	groupName  = "faults"
)

// A campaign appends and consumes events while its connections are being cut.
type campaign struct {
	proof     *Proof
	cutter    cutter
	appending atomic.Int64 // how many clients are still appending

	mu      sync.Mutex
	history history
}

func (p *Proof) runCampaign(ctx context.Context, sandbox *database.Sandbox) error {
	const recovers = "appends and consumers continue after connections are cut"
	if !sandbox.HasServer {
		return p.reportResult(ctx, Result{Topic: faultsTopic, Promise: recovers, Outcome: Skipped, Detail: "the store has no connections"})
	}
	c := &campaign{proof: p}
	err := withStore(sandbox, func(s rheo.Store) error { return c.recordHistory(ctx, newClient(s)) })
	if err == nil && c.cutter.countCuts() == 0 {
		return errors.New("no connection was used long enough to be cut; remove connection lifetime limits from the URL")
	}
	results := []Result{newResult(faultsTopic, recovers, err)}
	if err == nil {
		results[0].Detail = fmt.Sprintf("%d connections were cut during %d events", c.cutter.countCuts(), len(c.history.confirmed))
		results = append(results, c.history.checkPromises()...)
	}
	for _, r := range results {
		if err := p.reportResult(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// recordHistory runs the clients, and then reads the final state through observer, whose connections are never cut.
func (c *campaign) recordHistory(ctx context.Context, observer *rheo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	work, cancelWork := withGrace(ctx)
	defer cancelWork()
	stream, err := observer.EnsureStream(work, streamName, &rheo.StreamConfig{Partitions: 4})
	if err != nil {
		return err
	}
	group, err := stream.EnsureGroup(work, groupName, &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	if err != nil {
		return err
	}
	if err := c.runClients(ctx, group); err != nil {
		return err
	}
	for event, err := range stream.Query(ctx, rheo.Filter{}, nil) {
		if err != nil {
			return err
		}
		c.history.log = append(c.history.log, event)
	}
	info, err := group.Info(ctx)
	c.history.deadLetters = info.DeadLetters
	return err
}

func (c *campaign) runClients(ctx context.Context, group *rheo.Group) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	tasks, ctx := errgroup.WithContext(ctx)
	c.appending.Store(clients)
	for number := range clients {
		tasks.Go(func() error {
			db, err := c.proof.Connect(ctx, c.cutter.wrapConn)
			if err != nil {
				return err
			}
			defer db.Close(ctx) //nolint:errcheck // a connection that was cut cannot be closed again
			sandbox := db.Sandbox(c.proof.Sandbox)
			return withStore(&sandbox, func(s rheo.Store) error { return c.runClient(ctx, s, number) })
		})
	}
	tasks.Go(func() error {
		err := c.waitUntilFinished(ctx, group)
		if err == nil {
			stop()
		}
		return err
	})
	return tasks.Wait()
}

func (c *campaign) runClient(ctx context.Context, s rheo.Store, number int) error {
	stream := newClient(shortLeases{s}).Stream(streamName)
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return rheo.NewConsumer(stream.Group(groupName), c.handleEvent, nil).Run(ctx) })
	tasks.Go(func() error {
		defer c.appending.Add(-1)
		for batch := 0; batch < maxBatches && c.cutter.countCuts() < wantedCuts; batch++ {
			if err := c.appendBatch(ctx, stream, newBatch(number, batch)); err != nil {
				return err
			}
		}
		return nil
	})
	return tasks.Wait()
}

func newBatch(client, batch int) []rheo.Event {
	const keys = 23
	events := make([]rheo.Event, batchSize)
	for i := range events {
		n := batch*batchSize + i
		events[i] = rheo.Event{ID: fmt.Sprintf("%d-%d", client, n), Key: fmt.Sprint("key-", n%keys), Payload: fmt.Append(nil, n)}
	}
	return events
}

// appendBatch retries the append until the store confirms it, as Append's documentation tells users to.
func (c *campaign) appendBatch(ctx context.Context, stream *rheo.Stream, events []rheo.Event) (err error) {
	work, cancel := withGrace(ctx)
	defer cancel()
	for waitFor(ctx, appendInterval) {
		var stored []rheo.Event
		stored, err = stream.Append(work, events...)
		if err == nil {
			c.mu.Lock()
			c.history.confirmed = append(c.history.confirmed, stored...)
			c.mu.Unlock()
		}
		if !errors.Is(err, rheo.ErrAmbiguous) && !errors.Is(err, rheo.ErrUnavailable) {
			return err
		}
	}
	return errors.Join(ctx.Err(), err)
}

func (c *campaign) handleEvent(_ context.Context, d *rheo.Delivery) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.history.handled = append(c.history.handled, d.Event)
	return nil
}

func (c *campaign) waitUntilFinished(ctx context.Context, group *rheo.Group) error {
	for waitFor(ctx, pollInterval) {
		if c.appending.Load() > 0 {
			continue
		}
		if info, err := group.Info(ctx); err != nil || info.Unfinished == 0 {
			return err
		}
	}
	return fmt.Errorf("the group has not finished its events: %w", ctx.Err())
}

// waitFor sleeps for d, and returns false if ctx is cancelled first.
func waitFor(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func newClient(s rheo.Store) *rheo.Client {
	// Discard the log, which would warn about every cut connection.
	return rheo.New(s, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
}

// shortLeases shortens a store's leases, so that events are redelivered soon after the reply to a fetch is lost. It
// also hides the store's notifications, so its consumers poll.
type shortLeases struct{ rheo.Store }

func (s shortLeases) Capabilities() store.Capabilities {
	c := s.Store.Capabilities()
	c.Timing = store.Timing{PollInterval: pollInterval, LeaseDuration: 3 * time.Second}
	return c
}
