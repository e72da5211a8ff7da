package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// process is a running consumer with its own client.
type process struct {
	stop context.CancelFunc // starts a graceful shutdown
	kill context.CancelFunc // cancels its handlers and cuts it off from the store
}

// startProcess starts the process with the given number, and returns the process that it replaces, if any.
func (s *service) startProcess(ctx context.Context, number int) (old *process) {
	s.mu.Lock()
	defer s.mu.Unlock()
	alive, kill := context.WithCancel(ctx)
	running, stop := context.WithCancel(alive)
	old = s.processes[number]
	s.processes[number] = &process{stop: stop, kill: kill}
	s.starts++

	client := newClient(&connection{Store: s.store, killed: alive.Done(), service: s}, fmt.Sprintf("worker-%d-%d", number, s.starts))
	handler := func(ctx context.Context, d *rheo.Delivery) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		forget := context.AfterFunc(alive, cancel)
		defer forget()
		return s.handleEvent(ctx, d, number)
	}
	options := &rheo.ConsumerOptions{Concurrency: s.incident.Concurrency, IgnoreOutages: s.options.IgnoreOutages}
	consumer := rheo.NewConsumer(client.Stream(Stream).Group(Group), handler, options)
	s.running.Go(func() {
		if err := s.runConsumer(running, consumer); err != nil {
			s.t.Errorf("%v: %v", s.incident, err)
		}
	})
	return old
}

func (s *service) restartProcess(ctx context.Context, restart Restart) {
	if sleep(ctx, restart.At-s.now()) != nil || s.isStopped() {
		return
	}
	old := s.startProcess(ctx, restart.Process)
	if restart.IsKill {
		old.kill()
	}
	old.stop()
}

// connection is one process's view of the store. A killed process still goes through its shutdown, but its writes never
// arrive.
type connection struct {
	*memstore.Store
	killed  <-chan struct{}
	service *service
}

func (s *service) storeLatency() time.Duration {
	hasEnded := s.incident.SlowStoreUntil > 0 && s.now() >= s.incident.SlowStoreUntil
	if s.now() < s.incident.SlowStoreAt || hasEnded {
		return 0
	}
	return s.incident.StoreLatency
}

func (s *service) checkStore() error {
	outage := s.incident.StoreOutage
	if outage.From <= s.now() && s.now() < outage.Until {
		return fmt.Errorf("%w: the store is down", rheo.ErrUnavailable)
	}
	return nil
}

func (c *connection) checkAlive() error {
	select {
	case <-c.killed:
		return fmt.Errorf("%w: the process was killed", rheo.ErrUnavailable)
	default:
		return c.service.checkStore()
	}
}

func (c *connection) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	// Add jitter to the round trip, so that the same process doesn't always win.
	if err := sleep(ctx, c.service.storeLatency()+time.Millisecond+rand.N(time.Millisecond)); err != nil {
		return nil, store.FetchReport{}, err
	}
	if err := c.service.checkStore(); err != nil {
		return nil, store.FetchReport{}, err
	}
	c.service.fetches.Add(1)
	deliveries, report, err := c.Store.Fetch(ctx, r)
	c.service.leases.Add(int64(len(deliveries)))
	return deliveries, report, err
}

func (c *connection) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	if latency := c.service.storeLatency(); latency > 0 && sleep(ctx, latency) != nil {
		return nil, ctx.Err()
	}
	if err := c.checkAlive(); err != nil {
		return nil, err
	}
	return c.Store.Settle(ctx, r)
}

func (c *connection) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	if err := c.checkAlive(); err != nil {
		return nil, err
	}
	return c.Store.Renew(ctx, r)
}

func (c *connection) SwapLimits(ctx context.Context, g store.LimitGroup, swaps []store.LimitSwap) ([]bool, error) {
	if err := c.checkAlive(); err != nil {
		return nil, err
	}
	return c.Store.SwapLimits(ctx, g, swaps)
}

func (c *connection) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	if err := c.checkAlive(); err != nil {
		return err
	}
	return c.Store.KeepAlive(ctx, groups)
}

func (c *connection) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	if err := c.checkAlive(); err != nil {
		return err
	}
	return c.Store.SaveHeartbeat(ctx, id, value)
}

func (c *connection) SaveHolds(ctx context.Context, stream, group, consumer string, holds []rheo.Hold, keepFor time.Duration) error {
	if err := c.checkAlive(); err != nil {
		return err
	}
	return c.Store.SaveHolds(ctx, stream, group, consumer, holds, keepFor)
}
