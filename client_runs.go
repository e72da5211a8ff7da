package rheo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/maintenance"
	"github.com/rheo-go/rheo/store"
)

// A run is a running consumer or receiver. The client tracks its runs so that they can share background tasks
// (maintenance.go) and report a store outage only once. The first run starts those tasks, and the last one stops them.

// clientRuns is modified only in this file. Readers elsewhere, such as [Client.Ready], must hold mu.
type clientRuns struct {
	mu          sync.Mutex
	running     map[*consumer.Run]struct{}
	failed      map[store.GroupName]error // groups whose last consumer stopped with an error
	maintenance *maintenance.Tasks        // nil while nothing is running
}

func newClientRuns() clientRuns {
	return clientRuns{running: make(map[*consumer.Run]struct{}), failed: make(map[store.GroupName]error)}
}

// addRun registers a consumer or receiver that is starting. It refuses a second consumer for the same group, because
// raising Concurrency achieves the same more cheaply.
func (c *Client) addRun(ctx context.Context, r *consumer.Run) error {
	c.runs.mu.Lock()
	defer c.runs.mu.Unlock()
	for other := range c.runs.running {
		if r.IsConsumer && other.IsConsumer && r.Name.Group == other.Name.Group && r.Name.Stream == other.Name.Stream {
			return fmt.Errorf("%w: this process already runs a consumer of the group; raise Concurrency instead", ErrInvalid)
		}
	}
	c.runs.running[r] = struct{}{}
	delete(c.runs.failed, r.Name)
	if c.runs.maintenance == nil {
		c.runs.maintenance = c.startMaintenance(context.WithoutCancel(ctx))
	}
	c.runs.maintenance.SaveHeartbeatSoon()
	// Also register the run process-wide, so that all clients can stop fetching while a suspected poison message is
	// handled in isolation.
	c.consumers.Add(r)
	return nil
}

func (c *Client) removeRun(r *consumer.Run) {
	isStoreDown := c.consumers.HasOutage() // check first, because forgetRun also clears r's outages
	if last := c.forgetRun(r); last != nil {
		last.Stop()
	}
	if r.IsDrain() && (r.HasWorked() || !isStoreDown) {
		// Try even if the store seems down, because HasOutage stays true for a few seconds after a dropped connection.
		hasReachedStore := c.recordDrain(r)
		isStoreDown = isStoreDown && !hasReachedStore
	}
	if !isStoreDown {
		c.saveLastHeartbeat()
	}
}

// forgetRun unregisters r. If r was the last run, it returns the background tasks for the caller to stop.
func (c *Client) forgetRun(r *consumer.Run) (unused *maintenance.Tasks) {
	c.runs.mu.Lock()
	defer c.runs.mu.Unlock()
	delete(c.runs.running, r)
	c.consumers.Remove(r)
	if len(c.runs.running) == 0 {
		unused = c.runs.maintenance
		c.runs.maintenance = nil
	}
	return unused
}

// noteEnd records a run's failure so that Ready can report it.
func (c *Client) noteEnd(r *consumer.Run, err error) {
	wasDeleted := errors.Is(err, ErrNotFound) && r.HasFoundGroup()
	if err == nil || wasDeleted || r.IsDrain() {
		return
	}
	c.runs.mu.Lock()
	defer c.runs.mu.Unlock()
	c.runs.failed[r.Name] = checkHealth(r)
}

func (c *Client) saveHeartbeatSoon() {
	c.runs.mu.Lock()
	defer c.runs.mu.Unlock()
	if c.runs.maintenance != nil {
		c.runs.maintenance.SaveHeartbeatSoon()
	}
}

func (c *Client) listRunning() []store.GroupName { return maintenance.GroupsOf(c.listRuns()) }

func (c *Client) listRuns() []*consumer.Run {
	c.runs.mu.Lock()
	defer c.runs.mu.Unlock()
	return slices.Collect(maps.Keys(c.runs.running))
}
