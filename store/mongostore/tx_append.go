package mongostore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An append in the user's transaction stages its events (staged.go), which takes two parts. Outside the transaction, we
// check the log, in one read that concurrent transactions share. Inside it, we insert the events that are neither in the
// log nor staged already. That insert can conflict only with a transaction that stages an event with the same ID and key.

// Append implements [rheo.Store]. It doesn't retry a write, because a conflict aborts the whole transaction.
func (t *txStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	if len(r.Expected) > 0 {
		return nil, 0, fmt.Errorf("%w: an append in your transaction cannot expect a sequence, because events get theirs after the commit",
			rheo.ErrUnsupported)
	}
	outside, inTx, err := t.begin(ctx)
	if err != nil {
		return nil, 0, err
	}
	m := t.mongo
	s, call, err := m.prepareAppend(outside, r, events)
	if err != nil {
		return nil, 0, err
	}
	// Look among the staged events before the log, because a mover may be carrying an event from one to the other.
	var isStaged map[*outgoingEvent]bool
	if !r.NewIDs {
		isStaged, err = t.findStaged(inTx, s, call.events)
		if err != nil {
			return nil, 0, err
		}
	}
	finished, err := s.stagingChecks.Do(outside, call, call.size)
	if !finished { // nothing was written, although the combiner's error assumes so
		return nil, 0, cmp.Or(outside.Err(), err)
	}
	if err != nil {
		return nil, 0, err
	}
	added := slices.DeleteFunc(call.listNotInLog(), func(e *outgoingEvent) bool { return isStaged[e] })
	if len(added) > 0 {
		if err := t.insertStaged(inTx, s, added); err != nil {
			return nil, 0, err
		}
		m.noteStaged(s)
	}
	stored = slices.Clone(events)
	for i := range stored {
		stored[i].Sequence = 0
	}
	return stored, len(events) - len(added), nil
}

func (t *txStore) insertStaged(inTx context.Context, s *stream, events []*outgoingEvent) (err error) {
	scheduled := t.mongo.collections.scheduled
	if len(events) <= maxUnbatchedEvents {
		_, err = scheduled.InsertMany(inTx, newSingleDocuments(s, events))
	} else {
		_, err = scheduled.InsertMany(inTx, newBatchDocuments(s, events))
	}
	return t.convertError(inTx, err)
}

// checkForStaging makes sure that the stream exists and that the partitions have their markers. It gives a sequence
// number to each event that is already in the log.
func (m *mongoStore) checkForStaging(ctx context.Context, s *stream, calls []*appendCall) error {
	a, err := m.newAppendRun(s, calls, store.AppendRequest{})
	if err != nil {
		return err
	}
	missing, err := a.findMissing(ctx)
	if err != nil {
		return err
	}
	for _, p := range missing {
		if p.lastFound { // keeps the next read short
			s.raiseLast(p.partition, p.last)
		}
	}
	return m.insertMarkers(ctx, s, missing)
}

// listNotInLog returns the call's events that the log lacks, once for each ID. It includes an event that another call
// has too, because that call's transaction may roll back.
func (c *appendCall) listNotInLog() (missing []*outgoingEvent) {
	isListed := make(map[*outgoingEvent]bool, len(c.events))
	for _, e := range c.events {
		checked := cmp.Or(e.sameAs, e)
		if checked.sequence == 0 && !isListed[checked] {
			isListed[checked] = true
			missing = append(missing, e)
		}
	}
	return missing
}

// findStaged returns the events whose IDs are staged already, by this transaction or an earlier one. It returns
// ErrConflict if such an event has different content.
func (t *txStore) findStaged(inTx context.Context, s *stream, events []*outgoingEvent) (map[*outgoingEvent]bool, error) {
	names := make([]string, len(events))
	for i, e := range events {
		names[i] = stagedName(s, e.partition, e.id)
	}
	filter := bson.D{{Key: "name", Value: bson.D{{Key: "$in", Value: names}}}}
	found, err := findAll[stagedDocument](inTx, t.mongo, t.mongo.collections.scheduled, filter)
	if isNotPrimary(err) {
		// The driver checks the read preference only from a transaction's second command on, and sends the first one to a
		// secondary. Asking again tells such a preference from an election.
		_, againErr := findAll[stagedDocument](inTx, t.mongo, t.mongo.collections.scheduled, filter)
		if errors.Is(againErr, driver.ErrNonPrimaryReadPref) {
			return nil, againErr
		}
	}
	if err != nil {
		return nil, err
	}
	byName := make(map[string]*entry, len(found))
	for i := range found {
		for _, e := range found[i].listEvents() {
			byName[stagedName(s, e.Partition, e.ID)] = &e.Event
		}
	}
	isStaged := make(map[*outgoingEvent]bool, len(found))
	for i, e := range events {
		earlier := byName[names[i]]
		if earlier == nil {
			continue
		}
		if err := e.checkDuplicate(earlier); err != nil {
			return nil, err
		}
		isStaged[e] = true
	}
	return isStaged, nil
}
