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

// A run is a consumer or receiver at work. A client knows its runs, so that they can share their background work
// (maintenance.go) and report an outage of the store once. The first run starts that work, and the last one stops it.

// clientRuns changes only in this file. Reports, such as [Client.Ready], read it under its lock.
type clientRuns struct {
	mu          sync.Mutex
	running     map[*consumer.Run]struct{}
	failed      map[store.GroupName]error // of each group whose last consumer has ended with an error
	maintenance *maintenance.Tasks        // nil if nothing runs
}

func newClientRuns() clientRuns {
	return clientRuns{running: make(map[*consumer.Run]struct{}), failed: make(map[store.GroupName]error)}
}

// addRun registers a consumer or receiver that begins to run. It refuses a second consumer of a group, because more Concurrency
// does the same for less.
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
	c.runs.maintenance.NoteNewRun()
	// All clients of the process share a second list of runs, to stop fetching while a possible poison message runs
	// alone.
	c.consumers.Add(r)
	return nil
}

func (c *Client) removeRun(r *consumer.Run) {
	isStoreDown := c.consumers.HasOutage() // before forgetRun, which also forgets the outages of r
	if last := c.forgetRun(r); last != nil {
		last.Stop()
	}
	if r.IsDrain() && (r.HasWorked() || !isStoreDown) {
		hasReachedStore := c.recordDrain(r) // an outage also counts for some seconds after a dead connection
		isStoreDown = isStoreDown && !hasReachedStore
	}
	if !isStoreDown {
		c.saveLastHeartbeat()
	}
}

// forgetRun returns the maintenance if nothing else runs.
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

// noteEnd remembers for Ready that a run has ended with an error.
func (c *Client) noteEnd(r *consumer.Run, err error) {
	wasDeleted := errors.Is(err, ErrNotFound) && r.HasFoundGroup()
	if err == nil || wasDeleted || r.IsDrain() {
		return
	}
	c.runs.mu.Lock()
	defer c.runs.mu.Unlock()
	c.runs.failed[r.Name] = checkHealth(r)
}

// listRunning returns the groups that have a consumer or a receiver in this process.
func (c *Client) listRunning() []store.GroupName { return maintenance.GroupsOf(c.listRuns()) }

func (c *Client) listRuns() []*consumer.Run {
	c.runs.mu.Lock()
	defer c.runs.mu.Unlock()
	return slices.Collect(maps.Keys(c.runs.running))
}
