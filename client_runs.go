package rheo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/maintenance"
	"github.com/rheo-go/rheo/store"
)

// A run is a consumer or receiver at work. A client knows its runs, so that they can share their background work
// (maintenance.go) and report an outage of the store once. The first run starts that work, and the last one stops it.

// addRun registers a consumer or receiver that begins to run. It refuses a second consumer of a group, because more Concurrency
// does the same for less.
func (c *Client) addRun(ctx context.Context, r *consumer.Run) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for other := range c.running {
		if r.IsConsumer && other.IsConsumer && r.Name.Group == other.Name.Group && r.Name.Stream == other.Name.Stream {
			return fmt.Errorf("%w: this process already runs a consumer of the group; raise Concurrency instead", ErrInvalid)
		}
	}
	c.running[r] = struct{}{}
	delete(c.failedRuns, r.Name)
	if c.maintenance == nil {
		c.maintenance = c.startMaintenance(context.WithoutCancel(ctx))
	}
	c.maintenance.NoteNewRun()
	c.consumers.Add(r)
	return nil
}

func (c *Client) removeRun(r *consumer.Run) {
	isStoreDown := c.consumers.HasOutage()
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
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.running, r)
	c.consumers.Remove(r)
	if len(c.running) == 0 {
		unused = c.maintenance
		c.maintenance = nil
	}
	return unused
}

// noteEnd remembers for Ready that a run has ended with an error.
func (c *Client) noteEnd(r *consumer.Run, err error) {
	wasDeleted := errors.Is(err, ErrNotFound) && r.HasFoundGroup()
	if err == nil || wasDeleted || r.IsDrain() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failedRuns[r.Name] = checkHealth(r)
}

// listRunning returns the groups that have a consumer or a receiver in this process.
func (c *Client) listRunning() []store.GroupName { return maintenance.GroupsOf(c.listRuns()) }

func (c *Client) listRuns() []*consumer.Run {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.running))
}
