package rheootel

import (
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An alert fires if the gauges of a group vanish, because its service may have died with them. They also vanish if
// somebody deletes the group, as when a tenant leaves. This file notices that, so that the alert can leave it out.

// deletedTime is how long a deleted group is reported, so that several scrapes see it.
const deletedTime = 10 * time.Minute

// deletions is safe for concurrent use.
type deletions struct {
	mu       sync.Mutex
	missedAt map[store.GroupName]time.Time // zero for a group that exists
}

// noteExisting takes all selected groups that the store has.
func (d *deletions) noteExisting(groups []rheo.GroupInfo) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	next := make(map[store.GroupName]time.Time, len(groups))
	for name, at := range d.missedAt {
		if at.IsZero() {
			at = now
		}
		if now.Sub(at) < deletedTime {
			next[name] = at
		}
	}
	for i := range groups {
		next[store.GroupName{Stream: groups[i].Stream, Group: groups[i].Name}] = time.Time{}
	}
	d.missedAt = next
}

func (d *deletions) list() (deleted []store.GroupName) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, at := range d.missedAt {
		if !at.IsZero() {
			deleted = append(deleted, name)
		}
	}
	return deleted
}

func (d *deletions) listExisting() (existing []store.GroupName) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, at := range d.missedAt {
		if at.IsZero() {
			existing = append(existing, name)
		}
	}
	return existing
}
