package memstore

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// An append locks its partitions, runs all of its checks, and only then adds the events, so a failed append has nothing
// to undo.

// Append implements [rheo.Store]. It holds the locks of all affected partitions, so that the whole batch appears at
// once.
func (m *memStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	s, err := m.findStream(ctx, r.Stream)
	if err != nil {
		return nil, 0, err
	}
	if err := storeparts.CheckPartitions(r.Partitions, len(s.partitions)); err != nil {
		return nil, 0, err
	}
	partitions := partitionsOf(events)
	if len(partitions) > 0 && partitions[len(partitions)-1] >= len(s.partitions) {
		return nil, 0, storeparts.ErrNoStream // the stream was recreated with fewer partitions
	}
	for _, p := range partitions {
		s.partitions[p].mu.Lock()
	}
	defer func() {
		for _, p := range partitions {
			s.partitions[p].mu.Unlock()
		}
	}()
	for _, p := range partitions {
		if err := s.partitions[p].checkExpected(r, events); err != nil {
			return nil, 0, err
		}
	}
	for i := range events {
		if err := s.partitions[events[i].Partition].checkDuplicate(&events[i]); err != nil {
			return nil, 0, err
		}
	}
	stored = make([]rheo.Event, len(events))
	for i := range events {
		var duplicate bool
		stored[i], duplicate = s.partitions[events[i].Partition].appendEvent(&events[i])
		if duplicate {
			duplicates++
		}
	}
	s.watchers.Wake()
	return stored, duplicates, nil
}

// partitionsOf returns the events' partitions in ascending order, which is the order for locking them.
func partitionsOf(events []rheo.Event) []int {
	var partitions []int
	for i := range events {
		if !slices.Contains(partitions, events[i].Partition) {
			partitions = append(partitions, events[i].Partition)
		}
	}
	slices.Sort(partitions)
	return partitions
}

// checkExpected returns ErrConflict if the partition does not meet the request's Expected and OnlyKey conditions. An
// append that has only duplicates for this partition always passes.
func (p *partition) checkExpected(r store.AppendRequest, events []rheo.Event) error {
	want, expected := r.Expected[p.number]
	last := p.viewLocked().last()
	if !expected || want == last || want < last && r.OnlyKey != "" && !p.hasKeyAfter(r.OnlyKey, want) {
		return nil
	}
	for i := range events {
		if _, exists := p.sequences[events[i].ID]; events[i].Partition == p.number && !exists {
			return storeparts.UnexpectedLast(p.number, want, last)
		}
	}
	return nil
}

func (p *partition) hasKeyAfter(key string, sequence int64) bool {
	v := p.viewLocked()
	for e := range v.walkEvents(sequence+1, v.last(), false) {
		if e.Key == key {
			return true
		}
	}
	return false
}

func (p *partition) checkDuplicate(e *rheo.Event) error {
	if sequence, exists := p.sequences[e.ID]; exists {
		return storekit.CheckDuplicate(p.viewLocked().event(sequence), e)
	}
	return nil
}

func (p *partition) appendEvent(e *rheo.Event) (stored rheo.Event, duplicate bool) {
	if sequence, exists := p.sequences[e.ID]; exists {
		return storequery.CloneEvent(p.viewLocked().event(sequence)), true
	}
	last := len(p.chunks) - 1
	if last < 0 || len(p.chunks[last]) == chunkSize {
		p.chunks = append(p.chunks, make([]rheo.Event, 0, chunkSize))
		last++
	}
	own := storequery.CloneEvent(e)
	own.Sequence = int64(last*chunkSize + len(p.chunks[last]) + 1)
	p.chunks[last] = append(p.chunks[last], own)
	p.sequences[e.ID] = own.Sequence
	p.keys.add(&own)
	stored = *e
	stored.Sequence = own.Sequence
	return stored, false
}
