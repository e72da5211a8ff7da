package mysqlstore

import (
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// An append must number its events without gaps, so it locks the row of its partition until it commits. This file
// decides what happens around that write, and append_write.go has the write itself.
//
// The first attempt assumes the usual case: no ID is a duplicate, and no committed transaction has staged events that
// must come first. If either is wrong, the attempt fails, and the append deals with it and begins again. The next 32
// appends then check first.

// appendCall is one call of Append, or several that run together.
type appendCall struct {
	request store.AppendRequest
	events  []*rheo.Event // copies, because the append may go on after the context of the caller has ended
	// steps run in the transaction of the append, after it has locked the partitions. They run even if all events are duplicates.
	steps  []step
	yields bool       // if the stream has staged events, the append ends with errStagedFirst
	stored eventsByID // the result; calls that run together share it
}

// Append implements [rheo.Store]. Calls that arrive together share a transaction.
func (m *mysqlStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	call := &appendCall{request: r, events: pointersTo(slices.Clone(events))}
	size := storekit.Size{Events: len(events), Bytes: totalSize(call.events)}
	isLarge := size.Bytes > maxScriptBytes // then it runs alone, and needs no copies of the payloads
	err = m.withStream(ctx, r.Stream, func(s *stream) (err error) {
		switch {
		case storekit.CheckPartitions(r.Partitions, s.partitions) != nil:
			err = storekit.ErrNoStream
		case len(events) == 0:
		case len(r.Expected) > 0 || isLarge:
			err = m.appendCalls(ctx, s, []*appendCall{call})
		default:
			for _, e := range call.events {
				*e = storekit.CloneEvent(e)
			}
			_, err = s.combinerFor(call.events).Do(ctx, call, size)
		}
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	m.watcher.wakeStream(r.Stream)
	stored = slices.Clone(events)
	for i, e := range call.events {
		first := call.stored[uniqueIDOf(e)]
		switch {
		case first == e:
			stored[i].Sequence = e.Sequence
		case isLarge:
			stored[i] = *first
			duplicates++
		default:
			stored[i] = storekit.CloneEvent(first)
			duplicates++
		}
	}
	if duplicates > 0 && duplicates == len(events) { // the append may have written nothing
		if err := m.Confirm(ctx, r.Stream); err != nil {
			return nil, 0, err
		}
	}
	return stored, duplicates, nil
}

func (m *mysqlStore) newCombiner(s *stream) *storekit.Combiner[*appendCall] {
	return &storekit.Combiner[*appendCall]{
		Life: &m.life,
		Run:  func(ctx context.Context, calls []*appendCall) error { return m.appendCalls(ctx, s, calls) },
	}
}

// combinerFor returns the combiner for these events. Large appends to different partitions run at the same time.
func (s *stream) combinerFor(events []*rheo.Event) *storekit.Combiner[*appendCall] {
	const large = 32
	if len(events) >= large {
		if partitions := partitionsOf(events); len(partitions) == 1 && partitions[0] < s.partitions {
			return s.largeAppends[partitions[0]]
		}
	}
	return s.appends
}

// appendCalls appends the events of all calls in one transaction. Only a call that runs alone can expect sequences.
func (m *mysqlStore) appendCalls(ctx context.Context, s *stream, calls []*appendCall) error {
	all := &appendCall{request: calls[0].request}
	for _, c := range calls {
		all.events = append(all.events, c.events...)
	}
	if err := m.appendAfterStaged(ctx, s, all); err != nil {
		return err
	}
	for _, c := range calls {
		c.stored = all.stored
	}
	s.appendsAlone.Add(1)
	for _, e := range all.events {
		if all.stored[uniqueIDOf(e)] != e {
			continue
		}
		if s.appended[e.Partition].Swap(e.Sequence) != e.Sequence-1 {
			s.appendsAlone.Store(0)
		}
	}
	return nil
}

// chooseForm returns how an append travels. A script costs the server a fifth more for each event, which outweighs the saved round trips in a
// large append. So that goes one statement at a time if the stream seems to have no other writer who would wait.
func (m *mysqlStore) chooseForm(ctx context.Context, s *stream, c *appendCall) (scriptForm, error) {
	const (
		large      = 16 << 10
		aloneAfter = 8
	)
	if len(c.steps) == 0 && s.appendsAlone.Load() >= aloneAfter && totalSize(c.events) > large {
		return oneByOne, nil
	}
	return m.findScriptForm(ctx)
}

// repeats is the number of appends that expect staged events or duplicates after one has met some. A program often goes on as it began.
const repeats = 32

// appendAfterStaged adds the events to the log, after those of all transactions that have committed before.
func (m *mysqlStore) appendAfterStaged(ctx context.Context, s *stream, c *appendCall) error {
	c.yields = s.moveStagedFirst.Add(-1) < 0 && totalSize(c.events) <= maxScriptBytes // large events are too expensive to send twice
	if c.yields {
		if err := m.appendMissing(ctx, s, c); !errors.Is(err, errStagedFirst) {
			return err
		}
		s.moveStagedFirst.Store(repeats)
		c.yields = false
	}
	if err := s.mover.MoveAll(ctx); err != nil {
		return err
	}
	return m.appendMissing(ctx, s, c)
}

// appendMissing adds those of the events that the log lacks. Usually it lacks all, so the first attempt does not look, and the unique index
// refuses it otherwise. A look takes no lock, so another writer can store some of the same events before we do. Therefore appendMissing begins
// again after each refusal, for as long as it finds more of them.
func (m *mysqlStore) appendMissing(ctx context.Context, s *stream, c *appendCall) error {
	form, err := m.chooseForm(ctx, s, c)
	if err != nil {
		return err
	}
	mayCommit := func() error { return nil }
	if c.yields && form == oneByOne {
		mayCommit = m.lookForStaged(ctx, s)
		defer func() { _ = mayCommit() }() // waits for its goroutine
	}
	looks := s.checkDuplicatesFirst.Add(-1) >= 0
	for known := -1; ; looks = true {
		found := -1
		err := m.withRetries(ctx, func(q *session) (err error) {
			c.stored = make(eventsByID, len(c.events))
			if looks {
				c.stored, err = s.readStored(ctx, q, c.events)
				if err != nil {
					return err
				}
				found = len(c.stored)
			}
			added, _, err := c.stored.addNew(c.events)
			if err != nil || len(added) == 0 && len(c.steps) == 0 {
				return err
			}
			if form == oneByOne {
				return s.writeOneByOne(ctx, q, c, added, mayCommit)
			}
			return s.writeAtOnce(ctx, q, form, c, added)
		})
		if errorCode(err) == codeDuplicate {
			s.checkDuplicatesFirst.Store(repeats)
		} else if !errors.Is(err, store.ErrOtherLast) {
			return err
		}
		if looks && found <= known {
			return err
		}
		known = found
	}
}

// readStored returns the events of the log that have the IDs of the given ones.
func (s *stream) readStored(ctx context.Context, q *session, events []*rheo.Event) (eventsByID, error) {
	stored, err := s.readByID(ctx, q, "events-by-id", events)
	if err == nil && len(stored) > 0 {
		_, _, err = s.readPartitions(ctx, q) // the events of a deleted stream stay for a while
	}
	return stored, err
}

func totalSize(events []*rheo.Event) (bytes int) {
	for _, e := range events {
		bytes += eventSize(e)
	}
	return bytes
}
