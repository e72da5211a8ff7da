package mongostore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
)

// The unique index protects a place in the log only as long as a commit has it:
//
//  1. A writer sees that the partition ends at 100, and stalls.
//  2. Others append 101 and 102, and retention deletes the commit with 101.
//  3. The writer inserts its commit at 101. No group will ever get these events.
//
// MongoDB cannot make an insert depend on another document without a transaction. So an append that has taken long reads afterwards
// where its partitions begin. An append in a transaction needs no such check: its insert conflicts with the deleted commit.

// lateAppend is how long an append may take without that check, which costs a round trip. A faster one is safe unless retention removes
// events that are younger than this. TestStalledAppendIsNotLost needs the check.
const lateAppend = 2 * time.Second

// localTime returns a time for measuring how long something takes. Unlike mongoStore.now, it never asks the server.
func (m *mongoStore) localTime() time.Time {
	if m.options.Clock != nil {
		return m.options.Clock.Now()
	}
	return time.Now()
}

// checkPlaces returns an error unless it is sure that groups will get the events that the run has added. The other events lose their
// sequence, so that the call reports ErrAmbiguous for them.
func (a *appendRun) checkPlaces(ctx context.Context) error {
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
			err = a.checkPlace(ctx, p, added[0].sequence, added[len(added)-1].sequence)
		}
		if err == nil {
			continue
		}
		for _, e := range added {
			e.sequence = 0
		}
		a.unclear = true
		failure = err
	}
	return failure
}

// addedEvents returns the events of the run's own commit, in order.
func (p *partitionAppend) addedEvents() []*stagedEvent {
	var added []*stagedEvent
	for _, e := range p.events {
		if e.sequence > 0 && !e.isDuplicate {
			added = append(added, e)
		}
	}
	return added
}

var errPassedByRetention = fmt.Errorf("%w: the append was so slow that retention has trimmed past its position in the log", rheo.ErrUnavailable)

// checkPlace checks the run's commit with the sequences from first to last.
func (a *appendRun) checkPlace(ctx context.Context, p *partitionAppend, first, last int64) error {
	logBegins := a.stream.first(p.partition)
	if first >= logBegins {
		return nil
	}
	if last < logBegins { // nothing shows whether retention came before the insert or after it
		return errPassedByRetention
	}
	log := a.store.collections.log
	overlapping, err := log.CountDocuments(ctx, bson.D{
		{Key: "stream", Value: a.stream.log},
		{Key: "partition", Value: p.partition},
		{Key: "first", Value: bson.D{{Key: "$gt", Value: first}, {Key: "$lte", Value: last}}},
	})
	if err != nil || overlapping == 0 { // then the place was free, and retention has since removed the first events of the commit
		return a.store.readError(ctx, err)
	}
	a.stream.forgetLog()
	_, err = log.DeleteOne(ctx, bson.D{{Key: "_id", Value: commitID(a.stream.log, p.partition, first)}, {Key: "token", Value: p.token}})
	if err != nil {
		return a.store.writeError(ctx, err)
	}
	return errPassedByRetention
}
