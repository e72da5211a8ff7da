package filestore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
	"go.etcd.io/bbolt"
)

// All writes go through one goroutine, the committer, so an append does as much as it can before:
//
//  1. The caller's goroutine looks for duplicates among the events on disk, and encodes the new events.
//  2. The committer checks that no event with one of the IDs has come meanwhile, and gives the events their sequences.
//     They are now staged: part of the next commit, and not yet visible.
//  3. The commit writes them as blocks; see block.go.

// Append implements [rheo.Store].
func (f *fileStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	d, err := f.beginCall(ctx)
	if err != nil {
		return nil, 0, err
	}
	defer f.endCall()
	s, err := d.findStream(r.Stream)
	if err == nil {
		err = storekit.CheckPartitions(r.Partitions, len(s.partitions))
	}
	if err != nil {
		return nil, 0, err
	}
	bytes := 0
	for i := range events {
		bytes += len(events[i].Payload)
	}
	isLarge := bytes > maxCommitSize
	if isLarge {
		ctx = context.WithoutCancel(ctx) // the caller must not get its memory back before the commit has ended
	}
	for {
		a := &appendCall{stream: s, request: r, events: events, isLarge: isLarge}
		for i := range events {
			if _, err := s.findPartition(events[i].Partition); err != nil {
				return nil, 0, err
			}
		}
		if err := a.prepareParts(d.db); err != nil {
			return nil, 0, err
		}
		var err error
		if len(a.parts) > 0 {
			err = d.committer.commit(ctx, a.size, a.stageEvents)
		} else {
			err = d.db.checkName(rheo.ErrRefused) // the file has all events already
		}
		if errors.Is(err, errStoredMeanwhile) {
			continue // now the event can be compared
		}
		if err != nil {
			return nil, 0, err
		}
		a.copyRepeated()
		return a.stored, a.duplicates, nil
	}
}

// errStoredMeanwhile means that another append has stored an event with the same ID since prepareParts.
var errStoredMeanwhile = errors.New("an event with the same ID was stored meanwhile")

// appendCall is an append under way. The caller's goroutine looks for duplicates among the events on disk, and encodes all
// others. So the committer has little left to do.
type appendCall struct {
	stream     *stream
	request    store.AppendRequest
	events     []rheo.Event
	stored     []rheo.Event // the result
	duplicates int
	repeated   []repeatedEvent
	parts      []*appendPart
	size       int  // in bytes
	isLarge    bool // the committer reads the payloads from the memory of the caller
}

// repeatedEvent is an event whose ID an earlier event of the same append has. Both are indexes.
type repeatedEvent struct{ item, first int }

// appendPart has the new events for one partition.
type appendPart struct {
	partition *partition
	items     []int // the index of each event in the append
	ids       []string
	encoded   []*encodedEvents
	check     idCheck
}

// prepareParts sorts the events by partition, finds duplicates, and encodes the others.
func (a *appendCall) prepareParts(db *database) error {
	a.stored = append(make([]rheo.Event, 0, len(a.events)), a.events...)
	for _, part := range a.splitByPartition() {
		part.copyIDs(a.events)
		sequences, check, err := part.partition.findStoredIDs(db, part.ids)
		if err != nil {
			return err
		}
		part.check = check
		if err := a.dropDuplicates(db, part, sequences); err != nil {
			return err
		}
		if len(part.items) == 0 {
			continue
		}
		if a.isLarge {
			part.referToEvents(a.events)
		} else {
			part.encodeEvents(a.events)
		}
		for _, encoded := range part.encoded {
			a.size += encoded.len()
		}
		a.parts = append(a.parts, part)
	}
	return nil
}

// splitByPartition leaves out repeated events.
func (a *appendCall) splitByPartition() []*appendPart {
	var parts []*appendPart
	byPartition := make([]*appendPart, len(a.stream.partitions))
	for i := range a.events {
		p := a.events[i].Partition
		part := byPartition[p]
		if part == nil {
			part = &appendPart{partition: a.stream.partitions[p]}
			byPartition[p] = part
			parts = append(parts, part)
		}
		part.items = append(part.items, i)
	}
	for _, part := range parts {
		a.dropRepeated(part)
	}
	return parts
}

func (a *appendCall) dropRepeated(part *appendPart) {
	if len(part.items) == 1 {
		return
	}
	seen := make(map[string]int, len(part.items))
	kept := part.items[:0]
	for _, i := range part.items {
		id := a.events[i].ID
		if first, repeated := seen[id]; repeated {
			a.repeated = append(a.repeated, repeatedEvent{i, first})
			continue
		}
		seen[id] = i
		kept = append(kept, i)
	}
	part.items = kept
}

// copyRepeated returns repeated events like the first one with the same ID.
func (a *appendCall) copyRepeated() {
	for _, r := range a.repeated {
		a.stored[r.item] = storekit.CloneEvent(&a.stored[r.first])
	}
	a.duplicates += len(a.repeated)
}

// copyIDs copies all IDs into one string, because the partition keeps them after the call.
func (part *appendPart) copyIDs(events []rheo.Event) {
	n := 0
	for _, i := range part.items {
		n += len(events[i].ID)
	}
	var all strings.Builder
	all.Grow(n)
	for _, i := range part.items {
		all.WriteString(events[i].ID)
	}
	part.ids = make([]string, len(part.items))
	rest := all.String()
	for at, i := range part.items {
		n := len(events[i].ID)
		part.ids[at] = rest[:n]
		rest = rest[n:]
	}
}

// dropDuplicates removes the events that have a sequence already, and returns them as they are on disk.
func (a *appendCall) dropDuplicates(db *database, part *appendPart, sequences []int64) error {
	kept := 0
	for at, i := range part.items {
		sequence := sequences[at]
		if sequence == 0 {
			part.items[kept] = i
			part.ids[kept] = part.ids[at]
			kept++
			continue
		}
		stored, err := part.partition.readEvents(db, sequence, sequence)
		if err != nil {
			return err
		}
		if len(stored) == 0 { // it was removed meanwhile
			part.items[kept] = i
			part.ids[kept] = part.ids[at]
			kept++
			continue
		}
		if stored[0].ID != a.events[i].ID {
			return part.partition.indexError(db, errMalformed)
		}
		if err := storekit.CheckDuplicate(&stored[0], &a.events[i]); err != nil {
			return err
		}
		a.stored[i] = stored[0]
		a.duplicates++
	}
	part.items = part.items[:kept]
	part.ids = part.ids[:kept]
	return nil
}

func (part *appendPart) encodeEvents(events []rheo.Event) {
	const perHead = 48 // without the strings
	heads := 0
	payloads := 0
	for _, i := range part.items {
		heads += perHead + len(events[i].ID) + len(events[i].Key) + len(events[i].Type)
		payloads += len(events[i].Payload)
	}
	encoded := &encodedEvents{
		heads:    make([]byte, 0, heads),
		payloads: make([]byte, 0, payloads),
		ends:     make([]offset, 0, len(part.items)),
		times:    make([]int64, 0, len(part.items)),
	}
	var buffer []byte
	for _, i := range part.items {
		buffer = encoded.add(&events[i], buffer)
	}
	part.encoded = []*encodedEvents{encoded}
}

// referToEvents is like encodeEvents, but does not copy the payloads. The blocks and the pages of bbolt are two copies already.
func (part *appendPart) referToEvents(events []rheo.Event) {
	for _, i := range part.items {
		e := &events[i]
		encoded := &encodedEvents{payloads: e.Payload}
		encoded.addHead(e, nil)
		part.encoded = append(part.encoded, encoded)
	}
}

// stageEvents gives all events their sequences, or refuses all of them.
func (a *appendCall) stageEvents(b *batch) error {
	if err := a.stream.checkExists(); err != nil {
		return err
	}
	for _, part := range a.parts {
		p := part.partition
		if exists, err := part.hasStoredID(b.tx); err != nil {
			return p.indexError(b.dir.db, err)
		} else if exists {
			return errStoredMeanwhile
		}
		if err := b.checkExpected(p, a.request); err != nil {
			return err
		}
	}
	for _, part := range a.parts {
		p := part.partition
		for at, i := range part.items {
			a.stored[i].Sequence = p.ids.lastSequence() + int64(at) + 1
		}
		if len(p.staged) == 0 {
			b.partitions = append(b.partitions, p)
		}
		p.staged = append(p.staged, part.encoded...)
		p.ids.push(part.ids)
	}
	b.wakes = append(b.wakes, a.stream.watchers)
	return nil
}

// checkExpected returns [rheo.ErrConflict] if the partition has other events than the request expects.
func (b *batch) checkExpected(p *partition, r store.AppendRequest) error {
	want, isExpected := r.Expected[p.number]
	last := p.ids.lastSequence()
	if !isExpected || want == last {
		return nil
	}
	if want < last && r.OnlyKey != "" {
		hasKey, err := b.hasKeyAfter(p, r.OnlyKey, want)
		if err != nil {
			return b.dir.db.damageError(err, "the log of stream %q, partition %d", p.stream.name, p.number)
		}
		if !hasKey {
			return nil
		}
	}
	return storekit.UnexpectedLast(p.number, want, last)
}

// hasStoredID reports whether the partition has an event with one of the IDs, on disk or staged.
func (part *appendPart) hasStoredID(tx *bbolt.Tx) (bool, error) {
	p := part.partition
	if !part.check.hasStaged && part.check.last == p.ids.lastSequence() && part.check.changes == p.ids.changes {
		return false, nil // nothing has changed since prepareParts
	}
	for _, id := range part.ids {
		if sequence, err := p.findID(tx, id, part.check); err != nil || sequence > 0 {
			return true, err
		}
	}
	return false, nil
}

// writeEvents writes the staged events of a partition.
func (b *batch) writeEvents(p *partition) error {
	bucket, err := findBucket(b.tx, p.events)
	if err != nil {
		return fmt.Errorf("the log of stream %q, partition %d: %w", p.stream.name, p.number, err)
	}
	bucket.FillPercent = 1 // keys only go up, so pages can be full
	size := 0
	for _, events := range p.staged {
		size += events.len()
	}
	w := blockWriter{bucket: bucket, name: p.events, limit: chooseBlockSize(size), memory: b.memory, sequence: p.last.Load()}
	for _, events := range p.staged {
		if err := w.write(events); err != nil {
			return err
		}
	}
	if err := w.finishBlock(); err != nil {
		return err
	}
	return bucket.SetSequence(uint64(w.sequence))
}
