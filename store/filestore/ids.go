package filestore

import (
	"fmt"
	"sync"

	"go.etcd.io/bbolt"
)

// To detect duplicates, a partition knows the IDs of all its events. The most recent IDs are in memory, and are
// reloaded from the log after a restart. Older IDs move to the ID index (idindex.go) in large sorted groups, because a
// B-tree absorbs those much faster than single inserts. An ID greater than every indexed ID needs no index lookup,
// which is the usual case because the IDs that Rheo generates start with a timestamp.
//
// Once an event is trimmed, its ID may be reused. Deleting each ID from the index would cost as much as inserting it
// did, so lookups instead ignore entries whose sequence number precedes the partition's first event. Such stale entries
// are dropped when their leaf is rewritten, and a leaf is deleted once all of its entries are stale.

// These constants bound the number of IDs that move to the index together. Streams with many partitions use smaller
// groups, to limit their memory use.
const (
	maxIDGroup   = 4096
	minIDGroup   = 128
	totalIDGroup = 64 << 10 // divided among a stream's partitions
)

// recentIDs holds the IDs of a partition's latest events in two groups. When the newer group is full, the older one
// moves to the index. Only the committer modifies recentIDs, with mu held, so the committer may read it without locking
// but other goroutines may not.
type recentIDs struct {
	mu           sync.RWMutex
	groupSize    int
	older, newer idGroup
	indexed      int64  // every event up to this sequence number is indexed or trimmed
	greatest     string // the greatest ID in the index
	nextGreatest string // the value of greatest after the next commit
	changes      int    // incremented when IDs leave memory, which outdates earlier lookups
}

type idGroup struct {
	sequences map[string]int64
	order     []string // in sequence order
}

func newRecentIDs(partitions int) recentIDs {
	return recentIDs{
		groupSize: min(maxIDGroup, max(minIDGroup, totalIDGroup/partitions)),
		older:     idGroup{sequences: make(map[string]int64)},
		newer:     idGroup{sequences: make(map[string]int64)},
	}
}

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

// dropAfter forgets the IDs of the events after last, whose commit has failed. These IDs are all in the newer group,
// because the groups rotate only after a successful commit.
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

// dropIndexed rotates the groups once the older group has been committed to the index.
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

// idCheck records the state of recentIDs during findStoredIDs, so that the committer only has to recheck what has
// changed since.
type idCheck struct {
	last      int64 // the last sequence number, including staged events
	changes   int
	hasStaged bool // one of the IDs belonged to a staged, uncommitted event
}

// findStoredIDs returns, for each ID, the sequence number of the committed event with that ID, or 0 if there is no such
// event.
func (p *partition) findStoredIDs(db *database, ids []string) (sequences []int64, check idCheck, err error) {
	sequences = make([]int64, len(ids))
	var older []int // positions in ids of the IDs to look up in the index
	r := &p.ids
	r.mu.RLock()
	check = idCheck{last: r.lastSequence(), changes: r.changes}
	first := p.first.Load()
	last := p.last.Load()
	for i, id := range ids {
		sequence, found := r.findSequence(id)
		switch {
		case found && sequence < first: // trimmed, so the ID is free again
		case found && sequence <= last:
			sequences[i] = sequence
		case found:
			check.hasStaged = true
		case id <= r.greatest && id > string(indexEndKey): // a query may ask for an invalid ID, such as ""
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

// findID returns the sequence number of the committed or staged event with this ID, or 0. findStoredIDs must already
// have looked for the ID and returned check, which lets findID skip the index if no IDs have moved there since. Only
// the committer may call findID.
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
