package filestore

import (
	"fmt"
	"sync"

	"go.etcd.io/bbolt"
)

// A partition knows the IDs of all its events. Those of its last events are in memory. All others are in an index, which gets
// many sorted IDs at a time, because a tree of pages takes them much faster that way. After a restart, the last events are read
// again.
//
// When events are removed, their IDs can be used again. But to take each ID out of the index would cost as much as to put it there. So an
// ID whose sequence is below the first event of the partition counts as unknown. A leaf of the index goes when all of its IDs are unknown,
// and other leaves lose such IDs when they get new ones.
//
// If an ID is greater than all in the index, there is no need to look there. That is the usual case, because the IDs that Rheo
// makes begin with the time.

// The IDs in memory enter the index in groups of this size. Streams with very many partitions have smaller groups, so that they
// do not need more memory.
const (
	maxIDGroup   = 4096
	minIDGroup   = 128
	totalIDGroup = 64 << 10 // of all partitions of a stream
)

// recentIDs has the IDs of a partition's last events in two groups. The older group enters the index when the newer one is full.
// Only the committer changes it, and locks it to do so. So only other goroutines need the lock to read it.
type recentIDs struct {
	mu           sync.RWMutex
	groupSize    int
	older, newer idGroup
	indexed      int64  // the IDs up to this sequence are in the index, or their events were removed
	greatest     string // the greatest ID in the index
	nextGreatest string // the same after the next commit
	changes      int    // goes up when an earlier search may no longer be right
}

// idGroup has the IDs of neighbouring events.
type idGroup struct {
	sequences map[string]int64
	order     []string // by sequence
}

func newRecentIDs(partitions int) recentIDs {
	return recentIDs{
		groupSize: min(maxIDGroup, max(minIDGroup, totalIDGroup/partitions)),
		older:     idGroup{sequences: make(map[string]int64)},
		newer:     idGroup{sequences: make(map[string]int64)},
	}
}

// lastSequence returns the sequence of the last event, on disk or staged.
func (r *recentIDs) lastSequence() int64 {
	return r.indexed + int64(len(r.older.order)+len(r.newer.order))
}

func (r *recentIDs) findSequence(id string) (sequence int64, found bool) {
	sequence, found = r.newer.sequences[id]
	if !found {
		sequence, found = r.older.sequences[id]
	}
	return sequence, found
}

// push adds the IDs of events that follow the last one.
func (r *recentIDs) push(ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	sequence := r.lastSequence()
	for _, id := range ids {
		sequence++
		r.newer.sequences[id] = sequence
	}
	r.newer.order = append(r.newer.order, ids...)
}

// dropAfter removes the IDs of events that were not committed. They are in the newer group, because the groups change only after
// a commit.
func (r *recentIDs) dropAfter(last int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	keep := len(r.newer.order) - int(r.lastSequence()-last)
	for _, id := range r.newer.order[keep:] {
		delete(r.newer.sequences, id)
	}
	clear(r.newer.order[keep:])
	r.newer.order = r.newer.order[:keep]
	r.changes++
}

// dropIndexed removes the older group, which is in the index now. The newer group takes its place.
func (r *recentIDs) dropIndexed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.greatest = r.nextGreatest
	r.indexed += int64(len(r.older.order))
	clear(r.older.sequences)
	clear(r.older.order)
	emptied := idGroup{r.older.sequences, r.older.order[:0]}
	r.older = r.newer
	r.newer = emptied
	r.changes++
}

// idCheck says which events a search for IDs has covered.
type idCheck struct {
	last      int64 // the last event at that time, on disk or staged
	changes   int
	hasStaged bool // an ID belongs to an event that is not on disk yet
}

// findStoredIDs returns the sequences of events on disk that have these IDs, or 0.
func (p *partition) findStoredIDs(db *database, ids []string) (sequences []int64, check idCheck, err error) {
	sequences = make([]int64, len(ids))
	var older []int // the indexes of IDs that may be in the index
	r := &p.ids
	r.mu.RLock()
	check = idCheck{last: r.lastSequence(), changes: r.changes}
	first := p.first.Load()
	last := p.last.Load()
	for i, id := range ids {
		sequence, found := r.findSequence(id)
		switch {
		case found && sequence < first: // it was removed
		case found && sequence <= last:
			sequences[i] = sequence
		case found:
			check.hasStaged = true
		case id <= r.greatest && id > string(indexEndKey): // no ID is less than this key
			older = append(older, i)
		}
	}
	r.mu.RUnlock()
	if len(older) == 0 {
		return sequences, check, nil
	}
	err = db.view(func(tx *bbolt.Tx) error {
		for _, i := range older {
			if sequences[i], err = p.findIndexedID(tx, ids[i]); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		err = p.indexError(db, err)
	}
	return sequences, check, err
}

// findID returns the sequence of the event with this ID, on disk or staged, or 0. Only the committer can call it. The check is
// from findStoredIDs, so findID looks only at later events.
func (p *partition) findID(tx *bbolt.Tx, id string, check idCheck) (int64, error) {
	if sequence, found := p.ids.findSequence(id); found {
		if sequence < p.first.Load() {
			return 0, nil
		}
		return sequence, nil
	}
	if check.changes == p.ids.changes || id > p.ids.greatest {
		return 0, nil
	}
	return p.findIndexedID(tx, id)
}

// indexOlderIDs writes the older group to the index if the newer one is full.
func (b *batch) indexOlderIDs(p *partition) error {
	r := &p.ids
	if len(r.newer.order) < r.groupSize {
		return nil
	}
	b.indexed = append(b.indexed, p)
	r.nextGreatest = r.greatest
	if len(r.older.order) == 0 {
		return nil
	}
	bucket, err := findBucket(b.tx, p.index)
	if err == nil {
		err = p.addToIndex(bucket, r.indexed+1, r.older.order)
	}
	if err != nil {
		return fmt.Errorf("the index by ID of stream %q, partition %d: %w", p.stream.name, p.number, err)
	}
	return p.writeIndexEnd(bucket, r.indexed+int64(len(r.older.order)))
}
