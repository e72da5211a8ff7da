package mysqlstore

import (
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// Sequence numbers must have no gaps, so an append locks its partitions' rows until it commits. append_write.go
// contains that write, and this file decides what happens around it.
//
// The first attempt is optimistic: it assumes that no ID is a duplicate, and that there are no staged events, which
// users' transactions have committed and which must enter the log first. If either assumption is wrong, the append
// handles the cause and retries, and the next 32 appends check before they write.

// appendCall is one Append call, or several that were combined into one transaction.
type appendCall struct {
	request store.AppendRequest
	events  []*rheo.Event // copied, because the append may outlive the caller's context
	// steps run in the append's transaction once the partitions are locked, even if every event is a duplicate.
	steps         []step
	failsIfStaged bool       // fail with errStagedFirst if the stream has staged events
	stored        eventsByID // the result, shared by combined calls
}

// Append implements [rheo.Store]. Concurrent calls share a transaction.
func (m *mysqlStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	call := &appendCall{request: r, events: pointersTo(slices.Clone(events))}
	size := storeparts.Size{Events: len(events), Bytes: totalSize(call.events)}
	// A large append isn't combined with other calls, so its payloads don't have to be copied.
	isLarge := size.Bytes > maxScriptBytes
	err = m.withStream(ctx, r.Stream, func(s *stream) (err error) {
		switch {
		case storeparts.CheckPartitions(r.Partitions, s.partitions) != nil:
			err = storeparts.ErrNoStream
		case len(events) == 0:
		case len(r.Expected) > 0 || isLarge:
			err = m.appendCalls(ctx, s, []*appendCall{call})
		default:
			for _, e := range call.events {
				*e = storequery.CloneEvent(e)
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
			stored[i] = storequery.CloneEvent(first)
			duplicates++
		}
	}
	// If nothing was written, no commit has waited for the replicas to receive the original events.
	if duplicates > 0 && duplicates == len(events) {
		if err := m.Confirm(ctx, r.Stream); err != nil {
			return nil, 0, err
		}
	}
	return stored, duplicates, nil
}

func (m *mysqlStore) newCombiner(s *stream) *storeparts.Combiner[*appendCall] {
	return &storeparts.Combiner[*appendCall]{
		Life: &m.life,
		Run:  func(ctx context.Context, calls []*appendCall) error { return m.appendCalls(ctx, s, calls) },
	}
}

// combinerFor gives large single-partition appends a combiner per partition, so that they can run in parallel.
func (s *stream) combinerFor(events []*rheo.Event) *storeparts.Combiner[*appendCall] {
	const large = 32
	if len(events) >= large {
		if partitions := partitionsOf(events); len(partitions) == 1 && partitions[0] < s.partitions {
			return s.largeAppends[partitions[0]]
		}
	}
	return s.appends
}

// appendCalls appends the events of all calls in one transaction. A conditional append must be the only call.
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

// chooseForm decides whether to send an append as a script, in one round trip. A script costs the server about 20% more
// per event, which in a large append outweighs the saved round trips. Large appends therefore go one statement at a
// time, as long as the stream appears to have no other writer that would wait for the lock.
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

// cautiousAppends is how many appends check up front after one has run into staged events or duplicates, since the
// workload is likely to produce more.
const cautiousAppends = 32

func (m *mysqlStore) appendAfterStaged(ctx context.Context, s *stream, c *appendCall) error {
	// Large events skip the optimistic attempt, because they are too expensive to send twice.
	c.failsIfStaged = s.moveStagedFirst.Add(-1) < 0 && totalSize(c.events) <= maxScriptBytes
	if c.failsIfStaged {
		if err := m.appendMissing(ctx, s, c); !errors.Is(err, errStagedFirst) {
			return err
		}
		s.moveStagedFirst.Store(cautiousAppends)
		c.failsIfStaged = false
	}
	if err := s.mover.MoveAll(ctx); err != nil {
		return err
	}
	return m.appendMissing(ctx, s, c)
}

// appendMissing appends the events that aren't in the log yet. Duplicates are rare, so the first attempt normally
// leaves them to the unique index, and only a retry looks them up. That lookup takes no lock, which means that another
// writer can still store some of the events first. The loop therefore continues as long as each lookup finds more
// duplicates than the previous one.
func (m *mysqlStore) appendMissing(ctx context.Context, s *stream, c *appendCall) error {
	form, err := m.chooseForm(ctx, s, c)
	if err != nil {
		return err
	}
	mayCommit := func() error { return nil }
	if c.failsIfStaged && form == oneByOne {
		mayCommit = m.startStagedCheck(ctx, s)
		defer func() { _ = mayCommit() }() // wait for its goroutine
	}
	checksFirst := s.checkDuplicatesFirst.Add(-1) >= 0
	for known := -1; ; checksFirst = true {
		found := -1
		err := m.withRetries(ctx, func(q *session) (err error) {
			c.stored = make(eventsByID, len(c.events))
			if checksFirst {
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
			s.checkDuplicatesFirst.Store(cautiousAppends)
		} else if !errors.Is(err, store.ErrOtherLast) {
			return err
		}
		if checksFirst && found <= known {
			return err
		}
		known = found
	}
}

func (s *stream) readStored(ctx context.Context, q *session, events []*rheo.Event) (eventsByID, error) {
	stored, err := s.readByID(ctx, q, "events-by-id", events)
	if err == nil && len(stored) > 0 {
		// Make sure that the stream still exists, because a deleted stream's events linger for a while.
		_, _, err = s.readPartitions(ctx, q)
	}
	return stored, err
}

func totalSize(events []*rheo.Event) (bytes int) {
	for _, e := range events {
		bytes += eventSize(e)
	}
	return bytes
}
