package rheootel

import (
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An alert fires when a group's gauges vanish, because its service may have died. They also vanish when someone deletes
// the group, for example after a tenant leaves. This file detects deletions so that the alert can exclude them.

// deletedTime is how long a deleted group is reported, so that several scrapes see it.
const deletedTime = 10 * time.Minute

// deletions tracks which groups have disappeared between collections. It is safe for concurrent use.
type deletions struct {
	mu       sync.Mutex
	missedAt map[store.GroupName]time.Time // zero for a group that exists
}

// noteExisting must be given every selected group that exists, because it treats the others as deleted.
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
