package mongostore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
)

// The unique index protects a position in the log only while a commit occupies it, so a stalled append can be lost:
//
//  1. A writer sees that the partition ends at 100, and stalls.
//  2. Others append 101 and 102, and retention deletes the commit with 101.
//  3. The writer inserts its commit at 101, where no group will ever read it.
//
// Without a transaction, MongoDB cannot make an insert conditional on another document, so a slow append checks
// afterwards where its partitions start.

// An append that takes lateAppend or longer spends a round trip on that check. A faster append is safe unless retention
// removes events younger than this. See TestStalledAppendIsNotLost.
const lateAppend = 2 * time.Second

// localTime is for measuring durations. Unlike mongoStore.now, it never asks the server.
func (m *mongoStore) localTime() time.Time {
	if m.options.Clock != nil {
		return m.options.Clock.Now()
	}
	return time.Now()
}

// checkPositions returns an error unless groups are certain to receive the newly added events. It clears the sequence
// numbers of doubtful events, so that their calls report ErrAmbiguous.
func (a *appendRun) checkPositions(ctx context.Context) error {
	if !slices.ContainsFunc(a.partitions, func(p *partitionAppend) bool { return len(p.addedEvents()) > 0 }) {
		return nil
	}
	_, streamErr := a.store.findSameStream(ctx, a.stream.name, a.stream.identity)
	var failure error
	for _, p := range a.partitions {
		added := p.addedEvents()
		if len(added) == 0 {
			continue
		}
		err := streamErr
		if err == nil {
			err = a.checkPosition(ctx, p, added[0].sequence, added[len(added)-1].sequence)
		}
		if err == nil {
			continue
		}
		for _, e := range added {
			e.sequence = 0
		}
		a.isAmbiguous = true
		failure = err
	}
	return failure
}

// addedEvents returns the events that this append wrote, in order and without duplicates.
func (p *partitionAppend) addedEvents() []*outgoingEvent {
	var added []*outgoingEvent
	for _, e := range p.events {
		if e.sequence > 0 && !e.isDuplicate {
			added = append(added, e)
		}
	}
	return added
}

var errTrimmedPast = fmt.Errorf("%w: the append was so slow that retention has trimmed past its position in the log", rheo.ErrUnavailable)

// checkPosition returns an error if retention may have trimmed past our commit, which spans first to last, before we
// inserted it.
func (a *appendRun) checkPosition(ctx context.Context, p *partitionAppend, first, last int64) error {
	logStart := a.stream.first(p.partition)
	if first >= logStart {
		return nil
	}
	if last < logStart { // we can't tell whether the trim came before or after the insert
		return errTrimmedPast
	}
	log := a.store.collections.log
	overlapping, err := log.CountDocuments(ctx, bson.D{
		{Key: "stream", Value: a.stream.log},
		{Key: "partition", Value: p.partition},
		{Key: "first", Value: bson.D{{Key: "$gt", Value: first}, {Key: "$lte", Value: last}}},
	})
	// If no other commit overlaps ours, the position was free, and retention removed our first events later.
	if err != nil || overlapping == 0 {
		return a.store.readError(ctx, err)
	}
	a.stream.commits.removeStream(a.stream.log)
	_, err = log.DeleteOne(ctx, bson.D{{Key: "_id", Value: commitID(a.stream.log, p.partition, first)}, {Key: "token", Value: p.token}})
	if err != nil {
		return a.store.writeError(ctx, err)
	}
	if _, err := a.store.readLast(ctx, a.stream, p.partition); err != nil { // the cached end may be that of our commit
		return err
	}
	return errTrimmedPast
}
