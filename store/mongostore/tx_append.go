package mongostore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An append in the user's transaction stages its events (staged.go), or writes them directly to the log if staging is
// off (switch.go). Either way, it reads first and writes afterwards. To save a round trip, it guesses that staging is
// as it was last time, and checks that guess during its reads.

// Append implements [rheo.Store]. It doesn't retry a write, because a conflict aborts the whole transaction.
func (t *txStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	outside, inTx, err := t.begin(ctx)
	if err != nil {
		return nil, 0, err
	}
	guess := stagingState(t.mongo.schema.staging.Load())
	var state stagingState
	var stateErr error
	var reading sync.WaitGroup
	reading.Go(func() { state, stateErr = t.mongo.readStaging(outside) })
	a, err := t.planAppend(outside, inTx, guess, r, events)
	reading.Wait()
	if isPoolCleared(stateErr) {
		state, stateErr = t.mongo.readStaging(outside)
	}
	if stateErr != nil {
		return nil, 0, cmp.Or(err, stateErr)
	}
	if state != guess || isPoolCleared(err) {
		a, err = t.planAppend(outside, inTx, state, r, events)
	}
	if err != nil {
		return nil, 0, err
	}
	if a.isStaged {
		return t.stageEvents(outside, inTx, a, events)
	}
	if len(a.missing) > 0 {
		if err := a.run.insertCommits(inTx, a.missing); err != nil {
			return nil, 0, t.convertError(inTx, err)
		}
	}
	return a.call.buildResult(events, nil)
}

// txAppend is an append that has looked for duplicates and is ready to write.
type txAppend struct {
	call     *appendCall
	run      *appendRun
	missing  []*partitionAppend // the partitions whose logs lack some of the events
	isStaged bool
}

// planAppend reads the log, but changes nothing.
func (t *txStore) planAppend(outside, inTx context.Context, state stagingState, r store.AppendRequest, events []rheo.Event) (a txAppend, err error) {
	s, call, err := t.mongo.prepareAppend(outside, r, events)
	if err != nil {
		return a, err
	}
	a.call = call
	a.isStaged = state == stagingOn && len(r.Expected) == 0 // a staged event cannot be given a particular position
	view := s
	if !a.isStaged {
		view = s.copyForTx()
	}
	a.run, err = t.mongo.newAppendRun(view, []*appendCall{call}, r)
	if err != nil {
		return a, err
	}
	if a.isStaged {
		a.missing, err = a.run.findMissing(outside)
		for _, p := range a.run.partitions {
			if p.lastFound {
				s.raiseLast(p.partition, p.last)
			}
		}
		return a, err
	}
	if state != stagingUnused {
		if err := t.checkNothingStaged(outside, inTx, s); err != nil {
			return a, err
		}
	}
	a.missing, err = a.run.findMissing(inTx)
	for _, p := range a.run.partitions {
		s.txLasts[p.partition].Store(p.last)
	}
	return a, err
}

// checkNothingStaged keeps a direct write from overtaking events that were staged just before staging was turned off,
// by this transaction or by one that has committed. If there are any, the transaction has to start over.
func (t *txStore) checkNothingStaged(outside, inTx context.Context, s *stream) error {
	found, err := t.mongo.hasStaged(inTx, s)
	if err == nil && !found {
		found, err = t.mongo.hasStaged(outside, s)
	}
	if err != nil || !found {
		return t.mongo.readError(outside, err)
	}
	// Limit the wait, because an earlier write of this transaction may occupy the position that the move needs.
	const longestWait = 3 * time.Second
	limited, cancel := context.WithTimeout(outside, longestWait)
	defer cancel()
	_ = s.mover.MoveAll(limited) // after a failure, the next try moves the events
	return fmt.Errorf("%w: %w", rheo.ErrUnavailable, transientError{errStagedFirst})
}

var errStagedFirst = errors.New("events that were staged earlier must come first; retry the transaction")

// stageEvents inserts the events that are neither in the log nor staged already. It conflicts only with a transaction
// that stages an event with the same ID and key.
func (t *txStore) stageEvents(outside, inTx context.Context, a txAppend, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	m := t.mongo
	s := a.run.stream
	var added []*outgoingEvent
	for _, p := range a.missing {
		added = append(added, p.missingEvents()...)
	}
	if len(added) > 0 && !a.run.request.NewIDs {
		added, err = t.dropStaged(inTx, s, added)
		if err != nil {
			return nil, 0, err
		}
	}
	stored = slices.Clone(events)
	for i := range stored {
		stored[i].Sequence = 0
	}
	if len(added) == 0 {
		return stored, len(events), nil
	}
	if err := m.insertMarkers(outside, s, a.missing); err != nil {
		return nil, 0, err
	}
	now, err := m.now(outside)
	if err != nil {
		return nil, 0, err
	}
	if _, err := m.collections.scheduled.InsertMany(inTx, newStagedDocuments(s, added, now)); err != nil {
		return nil, 0, t.convertError(inTx, err)
	}
	return stored, len(events) - len(added), nil
}

// dropStaged removes the events whose IDs are staged already, by this transaction or an earlier one. It returns
// ErrConflict if such an event has different content.
func (t *txStore) dropStaged(inTx context.Context, s *stream, events []*outgoingEvent) ([]*outgoingEvent, error) {
	byName := make(map[string]*outgoingEvent, len(events))
	for _, e := range events {
		byName[stagedName(s, e)] = e
	}
	filter := bson.D{{Key: "name", Value: bson.D{{Key: "$in", Value: slices.Collect(maps.Keys(byName))}}}}
	found, err := findAll[scheduledDocument](inTx, t.mongo, t.mongo.collections.scheduled, filter)
	if err != nil {
		return nil, err
	}
	isStaged := make(map[*outgoingEvent]bool, len(found))
	for i := range found {
		e := byName[found[i].Name]
		if err := e.checkDuplicate(&found[i].Event); err != nil {
			return nil, err
		}
		isStaged[e] = true
	}
	return slices.DeleteFunc(events, func(e *outgoingEvent) bool { return isStaged[e] }), nil
}
