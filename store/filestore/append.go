package filestore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
	"go.etcd.io/bbolt"
)

// All writes go through a single goroutine, the committer, so an append does as much work as it can beforehand:
//
//  1. The caller's goroutine checks the committed events for duplicate IDs, and encodes the new events.
//  2. The committer checks that no other append has used one of the IDs in the meantime, and assigns sequence numbers.
//     The events are now staged: part of the next commit, but not yet visible.
//  3. The commit writes the events as blocks; see block.go.

// Append implements [rheo.Store].
func (f *fileStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	d, err := f.beginCall(ctx)
	if err != nil {
		return nil, 0, err
	}
	defer f.endCall()
	s, err := d.findStream(r.Stream)
	if err == nil {
		err = storeparts.CheckPartitions(r.Partitions, len(s.partitions))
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
		// The committer reads a large append's payloads from the caller's memory, so we must not return before the
		// commit has finished.
		ctx = context.WithoutCancel(ctx)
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
			// Every event is a duplicate. Before confirming them, check that the file has not been removed.
			err = d.db.checkName(rheo.ErrRefused)
		}
		if errors.Is(err, errStoredMeanwhile) {
			continue // the next attempt treats that event as a duplicate
		}
		if err != nil {
			return nil, 0, err
		}
		a.copyRepeated()
		return a.stored, a.duplicates, nil
	}
}

// errStoredMeanwhile means that another append has stored an event with the same ID since prepareParts ran.
var errStoredMeanwhile = errors.New("an event with the same ID was stored meanwhile")

// appendCall is one attempt at an append, prepared by the caller's goroutine and then staged by the committer.
type appendCall struct {
	stream     *stream
	request    store.AppendRequest
	events     []rheo.Event
	stored     []rheo.Event
	duplicates int
	repeated   []repeatedEvent
	parts      []*appendPart
	size       int  // in bytes
	isLarge    bool // the payloads are not copied, and stay in the caller's memory
}

// repeatedEvent is an event that has the same ID as an earlier event in the same append. Both fields are indexes into
// appendCall.events.
type repeatedEvent struct{ item, first int }

type appendPart struct {
	partition *partition
	items     []int // indexes into appendCall.events
	ids       []string
	encoded   []*encodedEvents
	check     idCheck
}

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

// splitByPartition groups the events by partition. If several events share an ID, only the first is included.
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
	unique := part.items[:0]
	for _, i := range part.items {
		id := a.events[i].ID
		if first, repeated := seen[id]; repeated {
			a.repeated = append(a.repeated, repeatedEvent{i, first})
			continue
		}
		seen[id] = i
		unique = append(unique, i)
	}
	part.items = unique
}

func (a *appendCall) copyRepeated() {
	for _, r := range a.repeated {
		a.stored[r.item] = storequery.CloneEvent(&a.stored[r.first])
	}
	a.duplicates += len(a.repeated)
}

// copyIDs copies the IDs because the partition remembers them after the call has returned. The copies share a single
// allocation.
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

// dropDuplicates removes the events that are already in the log from part, and puts the stored events in the result
// instead. sequences has the sequence number for each of part's IDs, or 0 if the ID is new.
func (a *appendCall) dropDuplicates(db *database, part *appendPart, sequences []int64) error {
	unique := 0
	for at, i := range part.items {
		sequence := sequences[at]
		if sequence == 0 {
			part.items[unique] = i
			part.ids[unique] = part.ids[at]
			unique++
			continue
		}
		stored, err := part.partition.readEvents(db, sequence, sequence)
		if err != nil {
			return err
		}
		if len(stored) == 0 { // trimmed since the lookup, so the ID is free again
			part.items[unique] = i
			part.ids[unique] = part.ids[at]
			unique++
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
	part.items = part.items[:unique]
	part.ids = part.ids[:unique]
	return nil
}

func (part *appendPart) encodeEvents(events []rheo.Event) {
	const perHead = 48 // estimated encoding overhead per event, in bytes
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

// referToEvents is like encodeEvents, but does not copy the payloads, because writing the blocks and bbolt's pages
// already copies them twice.
func (part *appendPart) referToEvents(events []rheo.Event) {
	for _, i := range part.items {
		e := &events[i]
		encoded := &encodedEvents{payloads: e.Payload}
		encoded.addHead(e, nil)
		part.encoded = append(part.encoded, encoded)
	}
}

// stageEvents assigns sequence numbers to the events and adds them to the batch. If it returns an error, it has staged
// no event.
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

// checkExpected returns [rheo.ErrConflict] if the partition does not end where the request expects. With OnlyKey, later
// events are allowed as long as they have other keys.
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
	return storeparts.UnexpectedLast(p.number, want, last)
}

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

func (b *batch) writeEvents(p *partition) error {
	bucket, err := findBucket(b.tx, p.events)
	if err != nil {
		return fmt.Errorf("the log of stream %q, partition %d: %w", p.stream.name, p.number, err)
	}
	bucket.FillPercent = 1 // keys are only ever appended, so pages need no spare room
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
