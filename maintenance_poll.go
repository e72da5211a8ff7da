package rheo

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// pollIdleGroups looks for events of all groups whose consumers wait, with one call for all of them. So hundreds of idle groups cost the
// database next to nothing. Hints make consumers fetch at once. Polling finds the rest: a retry that is due, an expired lease of
// another process, or an event whose hint was lost.
func (m *maintenance) pollIdleGroups(ctx context.Context, finder store.DueFinder) {
	tick := time.NewTicker(pollInterval(m.client.store))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		tick.Reset(pollInterval(m.client.store)) // it may depend on whether the store gets notifications
		waiting := m.client.listWaiting()
		if len(waiting) == 0 {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, maxCallTime)
		due, err := finder.FindDue(limited, groupsOf(waiting))
		cancel()
		for _, r := range waiting {
			if err != nil || slices.Contains(due, r.group.storeName()) { // if the store has failed, their fetches report that
				trySend(r.settler.retries.now)
			}
		}
	}
}

// listWaiting returns the runs that wait for events.
func (c *Client) listWaiting() []*run {
	c.mu.Lock()
	defer c.mu.Unlock()
	var waiting []*run
	for r := range c.running {
		if r.isWaiting.Load() {
			waiting = append(waiting, r)
		}
	}
	return waiting
}

func groupsOf(runs []*run) []store.GroupName {
	var groups []store.GroupName
	for _, r := range runs {
		if name := r.group.storeName(); !slices.Contains(groups, name) {
			groups = append(groups, name)
		}
	}
	return groups
}
